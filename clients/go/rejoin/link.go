// The connection that carries the requests to one node: its stubs, its room for requests, and its replacement.
//
// Invariant: a replaced connection stays open until its calls have ended, or the node is closed.

package rejoin

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// Added to the waiting time of an attempt that has to connect first.
const handshakeTime = 100 * time.Millisecond

type link struct {
	node       *node
	connection *grpc.ClientConn
	kv         rejoinpb.KvClient
	buckets    rejoinpb.BucketsClient
	plugins    rejoinpb.PluginsClient
	cluster    rejoinpb.ClusterClient
	// Each request in flight holds one slot.
	slots    chan struct{}
	replaced chan struct{}
}

// newLink does not connect yet.
func newLink(n *node) (*link, error) {
	connection, err := n.dial()
	if err != nil {
		return nil, err
	}
	l := &link{
		node:       n,
		connection: connection,
		kv:         rejoinpb.NewKvClient(connection),
		buckets:    rejoinpb.NewBucketsClient(connection),
		plugins:    rejoinpb.NewPluginsClient(connection),
		cluster:    rejoinpb.NewClusterClient(connection),
		slots:      make(chan struct{}, requestsMax),
		replaced:   make(chan struct{}),
	}
	if !n.cluster.config.DisablePipelining {
		connect := func(ctx context.Context) *Error { return n.connect(ctx, connection, connectWait) }
		l.kv = rejoinpb.NewKvClient(&pipeline{ClientConn: connection, connect: connect, allowance: &allowance{}})
	}
	return l, nil
}

func (l *link) timeToConnect() time.Duration {
	if l.connection.GetState() == connectivity.Ready {
		return 0
	}
	return handshakeTime
}

// enter waits for a slot, which the caller has to leave. It returns nil if ctx ends, or another node is a better bet.
func (n *node) enter(ctx context.Context) *link {
	for ctx.Err() == nil {
		l := n.link.Load()
		select {
		case l.slots <- struct{}{}:
			return l
		default:
		}
		doubtBegins := n.liveness.nextDoubt()
		var recheck <-chan time.Time
		if n.liveness.isDoubted.Load() {
			if n.cluster.trustsAnyNode() {
				return nil
			}
			recheck = time.After(doubtRecheck)
		}
		select {
		case l.slots <- struct{}{}:
			return l
		case <-l.replaced:
		case <-doubtBegins:
		case <-recheck:
		case <-ctx.Done():
		}
	}
	return nil
}

func (l *link) leave() {
	<-l.slots
}

// adopt sends the node's requests over this link from now on. Feeds and watches lose their connections, which are
// likely to be dead too, and start again.
func (n *node) adopt(fresh *link) {
	n.mutex.Lock()
	old, following, watching := n.link.Load(), n.following, n.watching
	if old == fresh || n.lifetime.Err() != nil {
		n.mutex.Unlock()
		return
	}
	n.link.Store(fresh)
	n.following, n.watching = nil, map[*grpc.ClientConn]int{}
	n.mutex.Unlock()
	close(old.replaced)
	go old.closeWhenIdle()
	// Closing a dead connection can take seconds.
	for _, connection := range following {
		go connection.Close()
	}
	for connection := range watching {
		go connection.Close()
	}
}

func (l *link) closeWhenIdle() {
	defer l.connection.Close()
	for range requestsMax {
		select {
		case l.slots <- struct{}{}:
		case <-l.node.lifetime.Done():
			return
		}
	}
}
