// The retry rules for faults that a real node does not show on demand, against a server that sends given HTTP/2 frames.

package rejoin

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// From RFC 9113.
const (
	dataFrame, headersFrame, resetFrame, settingsFrame, goAwayFrame = 0, 1, 3, 4, 7

	endStream, endHeaders = 1, 4
	prefaceBytes          = 24
)

// Only a probe is that short.
const emptyMessageBytes = 5

func TestAWriteIsSentAgainAfterAGoAwayButNotAfterARefusedStream(t *testing.T) {
	ctx := context.Background()
	for name, write := range map[string]func(*Client) error{
		"put": func(client *Client) error {
			_, err := client.Bucket("b").Put(ctx, "k", nil)
			return err
		},
		"batch":    func(client *Client) error { return client.Bucket("b").BatchPut(ctx, []Item{{Key: "k"}})[0].Err },
		"creation": func(client *Client) error { return client.CreateBucket(ctx, "b", nil) },
	} {
		client, served := scriptedClient(t, refuse, succeed)
		if err := write(client); !errors.Is(err, ErrUnknownOutcome) || served.Load() != 1 {
			t.Errorf("a refused %s was sent %d times, and ended with %v", name, served.Load(), err)
		}
		client, served = scriptedClient(t, goAway, succeed)
		if err := write(client); err != nil || served.Load() != 2 {
			t.Errorf("a %s that a GOAWAY left out was sent %d times, and ended with %v", name, served.Load(), err)
		}
	}
}

func TestAWriteThatGetsNoConnectionIsNotStored(t *testing.T) {
	failToDial := func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
	connection, err := dial("127.0.0.1:0", Config{}, &pinnedOrigin{}, grpc.WithContextDialer(failToDial))
	must(t, err)
	defer connection.Close()
	_, err = rejoinpb.NewKvClient(connection).Put(context.Background(), &rejoinpb.PutRequest{})
	if failed := failureOf(err).classify(writes); !failed.allowsAnotherNode() {
		t.Error(failed)
	}
}

func TestTheReserveIsBoundedAndTenRequestsEarnOneRetry(t *testing.T) {
	var budget retryBudget
	for _, step := range []struct{ requests, retries int }{{5000, 100}, {9, 0}, {21, 3}} {
		for range step.requests {
			budget.onRequest()
		}
		if retries := spendAll(&budget); retries != step.retries {
			t.Errorf("%d requests earned %d retries, expected %d", step.requests, retries, step.retries)
		}
	}
}

func TestWithoutABudgetAnOverloadedRequestIsRepeatedOnlyIfItCanWait(t *testing.T) {
	client, _ := scriptedClient(t)
	c := client.cluster
	must(t, failThenSucceed(t, c, time.Minute, "OVERLOADED", "DISK_FULL"))
	if left := spendAll(&c.retries); left != retryReserve-1 {
		t.Errorf("%d retries are left after one OVERLOADED", left)
	}
	if failThenSucceed(t, c, backoffMax/2, "OVERLOADED") == nil {
		t.Error("the request was repeated before the longest pause had passed")
	}
	must(t, failThenSucceed(t, c, time.Minute, "OVERLOADED"))
}

func TestAnAddressOfAnotherClusterIsReportedOnce(t *testing.T) {
	client, _ := scriptedClient(t)
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	must(t, failThenSucceed(t, client.cluster, time.Minute, wrongCluster, wrongCluster))
	if strings.Count(logged.String(), client.cluster.seeds[0].address+" leads to a node of another cluster") != 1 {
		t.Errorf("the log is %q", logged.String())
	}
}

func spendAll(budget *retryBudget) (retries int) {
	for budget.trySpend() {
		retries++
	}
	return retries
}

// failThenSucceed makes a write whose first attempts fail with these reasons.
func failThenSucceed(t *testing.T, c *cluster, timeout time.Duration, reasons ...string) error {
	return c.do(context.Background(), call{effect: writes, timeout: timeout}, func(context.Context, *link) error {
		if len(reasons) == 0 {
			return nil
		}
		info := &errdetails.ErrorInfo{Domain: "rejoin", Reason: reasons[0], Metadata: map[string]string{"outcome": "not-stored"}}
		reasons = reasons[1:]
		refusal, err := status.New(codes.Unavailable, "refused").WithDetails(info)
		must(t, err)
		return refusal.Err()
	})
}

func refuse(stream uint32) []byte {
	return frame(resetFrame, 0, stream, "\x00\x00\x00\x07")
}

// goAway leaves all streams out.
func goAway(uint32) []byte {
	return frame(goAwayFrame, 0, 0, string(make([]byte, 8)))
}

// succeed sends a message whose field 2 is empty. In a batch, that answers the first item.
func succeed(stream uint32) []byte {
	return slices.Concat(
		frame(headersFrame, endHeaders, stream, "\x88\x00\x0ccontent-type\x10application/grpc"),
		frame(dataFrame, 0, stream, "\x00\x00\x00\x00\x02\x12\x00"),
		frame(headersFrame, endHeaders|endStream, stream, "\x00\x0bgrpc-status\x010"),
	)
}

func frame(kind, flags byte, stream uint32, payload string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0, 0, byte(len(payload)), kind, flags}, stream), payload...)
}

// scriptedClient returns a client whose requests get these answers in turn, and the number of its requests. Its
// probes succeed.
func scriptedClient(t *testing.T, answers ...func(stream uint32) []byte) (*Client, *atomic.Int32) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	served := &atomic.Int32{}
	go func() {
		for connection, err := listener.Accept(); err == nil; connection, err = listener.Accept() {
			go serveFrames(connection, func(stream uint32) []byte { return answers[served.Add(1)-1](stream) })
		}
	}()
	c := &cluster{config: Config{Timeout: time.Minute}, lifetime: context.Background()}
	seed, err := newNode(listener.Addr().String(), c)
	must(t, err)
	t.Cleanup(seed.close)
	c.seeds = []*node{seed}
	c.ring.Store(&ring{})
	c.descriptions.remember("b", description{until: time.Now().Add(time.Hour)})
	return &Client{c}, served
}

func serveFrames(connection net.Conn, answer func(stream uint32) []byte) {
	defer connection.Close()
	connection.Write(frame(settingsFrame, 0, 0, ""))
	io.CopyN(io.Discard, connection, prefaceBytes)
	for head := make([]byte, 9); ; {
		if _, err := io.ReadFull(connection, head); err != nil {
			return
		}
		length := int64(binary.BigEndian.Uint32(head) >> 8)
		io.CopyN(io.Discard, connection, length)
		switch stream := binary.BigEndian.Uint32(head[5:]); {
		case head[3] != dataFrame || head[4]&endStream == 0:
		case length == emptyMessageBytes:
			connection.Write(succeed(stream))
		default:
			connection.Write(answer(stream))
		}
	}
}
