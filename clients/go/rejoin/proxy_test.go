// The proxy that the environment names, played by a listener on loopback.

package rejoin

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// refusing counts the connections that it closes.
func refusing(t *testing.T) (address string, connections *atomic.Int32) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	connections = &atomic.Int32{}
	go func() {
		for connection, err := listener.Accept(); err == nil; connection, err = listener.Accept() {
			connections.Add(1)
			connection.Close()
		}
	}()
	return listener.Addr().String(), connections
}

func TestAProxyGetsNoLoopbackAndNoPlainTokenAndErrorsNameIt(t *testing.T) {
	// A process reads the variables only once.
	if os.Getenv("IS_PROXY_TEST") == "" {
		child := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		child.Env = []string{"IS_PROXY_TEST=1"}
		if output, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		return
	}
	proxy, proxied := refusing(t)
	t.Setenv("HTTPS_PROXY", "http://user:secret@"+proxy)
	for _, c := range []struct {
		host, token         string
		isProxied, isDirect bool
	}{{"127.0.0.1", "token", false, true}, {"0.0.0.0", "token", false, false}, {"0.0.0.0", "", true, false}} {
		node, direct := refusing(t)
		nodes := []string{strings.Replace(node, "127.0.0.1", c.host, 1)}
		_, err := Connect(context.Background(), Config{Nodes: nodes, Token: c.token, PrivateNetwork: true, Timeout: time.Second})
		if (proxied.Load() > 0) != c.isProxied || (direct.Load() > 0) != c.isDirect {
			t.Errorf("%+v: %d connections to the proxy, and %d to the node", c, proxied.Load(), direct.Load())
		}
		if strings.Contains(err.Error(), "the proxy "+proxy) == c.isDirect || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: got %v", c, err)
		}
		if errors.Is(err, ErrRefused) != (!c.isProxied && !c.isDirect) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
