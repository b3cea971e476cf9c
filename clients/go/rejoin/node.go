// The connections to one node, and their security.
//
// Invariant: an error of connect proves that nothing was sent. gRPC's own error for a missing connection looks like
// that for a broken one.

package rejoin

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	// Far below a request's deadline, so that other nodes can be tried. The connection attempt itself goes on.
	connectWait = time.Second
	// How often whoever waits at a doubted node looks for a better one.
	doubtRecheck = 100 * time.Millisecond
	// Requests or watches on one connection; a node takes 64 streams.
	requestsMax = 48
	// A feed's connection stays open between two pages, but not for long after the last: a node limits its connections.
	feedIdleTime = time.Minute
	// The siblings of a key have up to 48 MiB.
	replyBytesMax = 64 << 20
)

type node struct {
	address string
	cluster *cluster
	// Not nil if the token cannot travel there safely, so that nothing is sent.
	exposure *Error
	// Replaced only with the mutex held.
	link     atomic.Pointer[link]
	liveness liveness
	feeds    waitingFeeds
	// The address has led to another cluster, and that has been reported.
	wasForeign atomic.Bool
	// Ends when the node or the client is closed.
	lifetime context.Context
	end      context.CancelFunc

	mutex   sync.Mutex // Guards the fields below.
	probing *probe
	// The connections of watches, each with their number.
	watching map[*grpc.ClientConn]int
	// As many as the most feeds at one time have needed. An idle one has no socket.
	following []*feedConnection
}

type feedConnection struct {
	*grpc.ClientConn
	requests atomic.Int32
}

func addressOf(url string) string {
	return strings.TrimRight(strings.TrimPrefix(strings.TrimPrefix(url, "https://"), "http://"), "/")
}

// newNode does not connect yet.
func newNode(address string, c *cluster) (*node, error) {
	n := &node{
		address:  address,
		cluster:  c,
		exposure: tokenExposure(address, c.config),
		watching: map[*grpc.ClientConn]int{},
	}
	first, err := newLink(n)
	if err != nil {
		return nil, fmt.Errorf("rejoin: %q is no address: %w", address, err)
	}
	n.link.Store(first)
	n.lifetime, n.end = context.WithCancel(c.lifetime)
	return n, nil
}

func (n *node) dial(extra ...grpc.DialOption) (*grpc.ClientConn, error) {
	return dial(n.address, n.cluster.config, &n.cluster.origin, extra...)
}

func dial(address string, config Config, origin *pinnedOrigin, extra ...grpc.DialOption) (*grpc.ClientConn, error) {
	security := insecure.NewCredentials()
	if config.TLS != nil {
		security = credentials.NewTLS(config.TLS)
	}
	reconnect := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(security),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(replyBytesMax)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 20 * time.Second}),
		// Pings end the watch of a node whose machine is gone.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		// A retry policy in DNS must not repeat writes.
		grpc.WithDisableServiceConfig(),
		grpc.WithUnaryInterceptor(sendOnce),
		grpc.WithPerRPCCredentials(origin),
	}
	if config.Token != "" {
		options = append(options, grpc.WithPerRPCCredentials(bearer(config.Token)))
	}
	// gRPC would match NO_PROXY against the resolved address, and so use the proxy for a host that is exempt by name.
	if proxyFor(address) == "" {
		options = append(options, grpc.WithNoProxy())
	}
	return grpc.NewClient("dns:///"+address, append(options, extra...)...)
}

// sendOnce keeps gRPC from repeating a request after REFUSED_STREAM, which HAProxy also sends when it loses a node that
// has received the request. WithDisableRetry does not cover that retry.
func sendOnce(ctx context.Context, path string, request, reply any, connection *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	var reached peer.Peer
	options = append(slices.Clip(options), grpc.MaxRetryRPCBufferSize(0), grpc.Peer(&reached))
	err := invoke(ctx, path, request, reply, connection, options...)
	if reached.Addr == nil && status.Code(err) == codes.Unavailable {
		return unsent{err}
	}
	return err
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

// RequireTransportSecurity leaves the decision to connect, which allows plain text on loopback.
func (bearer) RequireTransportSecurity() bool {
	return false
}

// leaseForWatch returns a connection that carries only watches and has room for one more. A node limits the streams
// of a connection, so watches that shared one with requests could block them.
func (n *node) leaseForWatch() (*grpc.ClientConn, error) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	for connection, watches := range n.watching {
		if watches < requestsMax {
			n.watching[connection]++
			return connection, nil
		}
	}
	connection, err := n.dial()
	if err == nil {
		n.watching[connection] = 1
	}
	return connection, err
}

// release closes a connection with its last watch.
func (n *node) release(connection *grpc.ClientConn) {
	n.mutex.Lock()
	n.watching[connection]--
	isIdle := n.watching[connection] <= 0 // A replaced one is no longer counted.
	if isIdle {
		delete(n.watching, connection)
	}
	n.mutex.Unlock()
	if isIdle {
		connection.Close()
	}
}

// leaseForFeed counts one more request on a connection that carries only feeds. The caller subtracts it again.
func (n *node) leaseForFeed() (*feedConnection, error) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.lifetime.Err() != nil {
		return nil, unavailable("", "the connections to %s are closed", n.address)
	}
	index := slices.IndexFunc(n.following, func(c *feedConnection) bool { return c.requests.Load() < requestsMax })
	if index < 0 {
		connection, err := n.dial(grpc.WithIdleTimeout(feedIdleTime))
		if err != nil {
			return nil, err
		}
		index = len(n.following)
		n.following = append(n.following, &feedConnection{ClientConn: connection})
	}
	n.following[index].requests.Add(1)
	return n.following[index], nil
}

// close ends requests and feeds. Watches close their own connections.
func (n *node) close() {
	n.mutex.Lock()
	n.end()
	following := n.following
	n.mutex.Unlock()
	n.link.Load().connection.Close()
	for _, connection := range following {
		connection.Close()
	}
}

// connect waits until one of the node's connections is established.
func (n *node) connect(ctx context.Context, connection *grpc.ClientConn, wait time.Duration) *Error {
	if n.exposure != nil {
		return n.exposure
	}
	if connection.GetState() == connectivity.Ready {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		state := connection.GetState()
		if state == connectivity.Ready {
			return nil
		}
		connection.Connect()
		isConnecting := state == connectivity.Idle || state == connectivity.Connecting
		if !isConnecting || !connection.WaitForStateChange(waiting, state) {
			advice := proxyAdvice(n.address) + "; check the address, and the certificates if it uses TLS"
			return unavailable("UNREACHABLE", "no connection to %s%s", n.address, advice)
		}
	}
}

// doubt ignores what happens on a link that has been replaced.
func (n *node) doubt(on *link, why cause) {
	if n.link.Load() == on {
		n.liveness.onDoubt(why)
	}
}
