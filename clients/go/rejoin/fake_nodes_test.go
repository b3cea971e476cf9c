// Three nodes in this process, which freeze, fail and lose their connections on demand.

package rejoin

import (
	"context"
	"fmt"
	"net"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

type fakeNode struct {
	net.Listener
	name string
	ring *rejoinpb.RingResponse
	// If set, it answers in the node's place wherever tokens matter.
	tokens *fakeTokens
	// Connections with a number up to silenced carry nothing.
	accepted, silenced atomic.Int32

	mutex sync.Mutex // Guards the fields below.
	calls map[string]int
	// Runs before each answer. An error replaces the answer.
	behaviour func(ctx context.Context, method string) error
}

// fakeCluster returns a client that tries the nodes in their order for every key of the bucket. Its timeout is far
// beyond the end of the context, so a request that waits for a part of it fails.
func fakeCluster(t *testing.T) (context.Context, *Bucket, []*fakeNode) {
	return fakeClusterWith(t, nil)
}

func fakeClusterWith(t *testing.T, tokens *fakeTokens) (context.Context, *Bucket, []*fakeNode) {
	ring := &rejoinpb.RingResponse{Partitions: []*rejoinpb.Owners{{Nodes: []string{"n1", "n2", "n3"}}}}
	var nodes []*fakeNode
	for _, name := range ring.Partitions[0].Nodes {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		ring.Members = append(ring.Members, &rejoinpb.Member{Node: name, Address: listener.Addr().String()})
		nodes = append(nodes, &fakeNode{Listener: listener, name: name, ring: ring, tokens: tokens, calls: map[string]int{}})
	}
	for _, n := range nodes {
		server := grpc.NewServer(grpc.UnknownServiceHandler(n.serve))
		t.Cleanup(server.Stop)
		go server.Serve(n)
	}
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	limit := time.AfterFunc(time.Minute, cancel)
	t.Cleanup(func() { limit.Stop() })
	client, err := Connect(ctx, Config{Nodes: []string{ring.Members[0].Address}, Timeout: time.Hour})
	must(t, err)
	t.Cleanup(client.Close)
	client.cluster.descriptions.remember("b", description{usesWriteTokens: tokens != nil, until: time.Now().Add(time.Hour)})
	for _, n := range client.cluster.ring.Load().members {
		must(t, n.link.Load().connection.Invoke(ctx, "/test/Connect", &emptypb.Empty{}, &emptypb.Empty{}, grpc.WaitForReady(true)))
		n.liveness.onServed()
	}
	return ctx, client.Bucket("b"), nodes
}

func (n *fakeNode) serve(_ any, stream grpc.ServerStream) error {
	full, _ := grpc.MethodFromServerStream(stream)
	method := path.Base(full)
	if method == "Calls" {
		return fmt.Errorf("%s shares no streams", n.name)
	}
	first := &emptypb.Empty{}
	if err := stream.RecvMsg(first); err != nil {
		return err
	}
	n.mutex.Lock()
	n.calls[method]++
	behaviour := n.behaviour
	n.mutex.Unlock()
	if behaviour != nil {
		if err := behaviour(context.WithValue(stream.Context(), requestKey{}, first), method); err != nil {
			return err
		}
	}
	if n.tokens != nil && slices.Contains(tokenMethods, method) {
		return n.tokens.serve(n, method, first, stream)
	}
	switch method {
	case "Ring":
		return stream.SendMsg(&rejoinpb.RingResponse{Node: n.name, Members: n.ring.Members, Partitions: n.ring.Partitions})
	case "Changes":
		return stream.SendMsg(&rejoinpb.ChangesResponse{Cursor: []byte(n.name), Collection: []byte("c")})
	case "BatchGet":
		return stream.SendMsg(&rejoinpb.BatchGetResponse{Outcome: &rejoinpb.BatchGetResponse_Response{Response: &rejoinpb.GetResponse{}}})
	case "Watch":
		_ = stream.SendMsg(&rejoinpb.WatchResponse{Position: []byte(n.name)})
		return freeze(stream.Context(), method)
	}
	return stream.SendMsg(&emptypb.Empty{})
}

type requestKey struct{}

// decodeRequest gives a behaviour the request that it runs for.
func decodeRequest(ctx context.Context, request proto.Message) error {
	return proto.Unmarshal(ctx.Value(requestKey{}).(proto.Message).ProtoReflect().GetUnknown(), request)
}

func (n *fakeNode) behave(behaviour func(ctx context.Context, method string) error) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	n.behaviour = behaviour
}

func (n *fakeNode) count(method string) int {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	return n.calls[method]
}

func total(nodes []*fakeNode, method string) (calls int) {
	for _, n := range nodes {
		calls += n.count(method)
	}
	return calls
}

func freeze(ctx context.Context, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// only limits a behaviour to one method.
func only(wanted string, behaviour func(context.Context, string) error) func(context.Context, string) error {
	return func(ctx context.Context, method string) error {
		if method != wanted {
			return nil
		}
		return behaviour(ctx, method)
	}
}

// silence makes the open connections carry nothing, without closing them.
func (n *fakeNode) silence() {
	n.silenced.Store(n.accepted.Load())
}

func (n *fakeNode) Accept() (net.Conn, error) {
	connection, err := n.Listener.Accept()
	return &fakeConnection{connection, n, n.accepted.Add(1)}, err
}

type fakeConnection struct {
	net.Conn
	node   *fakeNode
	number int32
}

func (c *fakeConnection) Read(buffer []byte) (int, error) {
	for {
		if length, err := c.Conn.Read(buffer); err != nil || c.number > c.node.silenced.Load() {
			return length, err
		}
	}
}

func (c *fakeConnection) Write(buffer []byte) (int, error) {
	if c.number <= c.node.silenced.Load() {
		return len(buffer), nil
	}
	return c.Conn.Write(buffer)
}

func (b *Bucket) member(n *fakeNode) *node {
	return b.cluster.ring.Load().members[n.name]
}

func await(ctx context.Context, t *testing.T, what string, holds func() bool) {
	t.Helper()
	for !holds() {
		if !sleep(ctx, 5*time.Millisecond) {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}
