// The client's view of the cluster, and the order in which its nodes are tried (Dynamo 6.4).
//
// Downloads the ring at the start, every ten seconds, and when a reply shows that it is stale.
//
// Invariant: the client moves to another cluster only if no node of its own answers, and all seeds lead to the same
// other one.

package rejoin

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	// The interval between two downloads of the ring, and the shortest one when the ring seems stale.
	refreshInterval    = 10 * time.Second
	refreshIntervalMin = 500 * time.Millisecond
	// The longest deadline of a get or a put: so long may requests to a former member go on.
	drainTime = 10 * time.Second
)

// ring is one download of the members and owners. It is never changed.
type ring struct {
	hash    uint64
	routing routing
	tokens  tokenSource
	members map[string]*node
	// The connection of each member whose address is known. Members that share an address share a connection.
	addressed []*node
}

type cluster struct {
	config       Config
	seeds        []*node
	ring         atomic.Pointer[ring]
	stale        chan struct{}
	descriptions descriptions
	origin       pinnedOrigin
	retries      retryBudget
	lanes        lanes
	waits        waitingTimes
	// All connections, by address. After the start, only keepFresh uses them.
	nodes map[string]*node
	// Ends when the client is closed.
	lifetime context.Context
	end      context.CancelFunc
	ended    chan struct{}
}

type bucketKey struct {
	bucket, key string
}

func startCluster(ctx context.Context, config Config) (*cluster, error) {
	c := &cluster{config: config, stale: make(chan struct{}, 1), nodes: map[string]*node{}, ended: make(chan struct{})}
	c.lifetime, c.end = context.WithCancel(context.Background())
	c.ring.Store(&ring{})
	if err := c.bootstrap(ctx); err != nil {
		c.end()
		c.disconnect()
		return nil, err
	}
	go c.keepFresh()
	return c, nil
}

func (c *cluster) bootstrap(ctx context.Context) error {
	for _, url := range c.config.Nodes {
		seed, err := c.node(url)
		if err != nil {
			return err
		}
		c.seeds = append(c.seeds, seed)
	}
	shuffle(c.seeds)
	told, err := ask(ctx, c, call{effect: reads, kind: ringKind}, downloadRing)
	if err != nil {
		return err
	}
	if err := c.take(told, told.Origin); err != nil {
		return unavailable("", "%v", err)
	}
	return nil
}

func (c *cluster) close() {
	c.end()
	<-c.ended
}

// onOutcome learns from the end of an attempt whether its node is to be doubted.
func (c *cluster) onOutcome(ctx context.Context, l *link, failed *Error) {
	switch n := l.node; {
	case failed != nil && failed.doubtsNode:
		n.doubt(l, doubtfulAnswer)
	case failed == nil || failed.isAnswer():
		if failed != nil && failed.Reason == overloaded {
			c.retries.onOverloaded()
		}
		n.liveness.onServed()
	case failed.Reason == wrongCluster:
		c.onForeign(n)
	case ctx.Err() == context.Canceled: // The caller gave up, or another attempt has won.
	case ctx.Err() != nil:
		n.doubt(l, lateness)
		c.suspectRing()
	default:
		n.doubt(l, failedConnection)
		c.suspectRing()
	}
}

func (c *cluster) onForeign(n *node) {
	n.liveness.onDoubt(failedConnection)
	c.suspectRing()
	if !n.wasForeign.Swap(true) {
		const advice = "check the nodes' advertise_client, or set Config.Addresses"
		slog.Warn("rejoin: " + n.address + " leads to a node of another cluster, and is avoided; " + advice)
	}
}

// candidates lists the nodes in the order in which they are tried: members, seeds, and last those that are doubted.
func (c *cluster) candidates(to route) []*node {
	ring := c.ring.Load()
	names := ring.routing.order(to)
	nodes := make([]*node, 0, len(names)+len(c.seeds))
	add := func(n *node) {
		if n != nil && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	for _, name := range names {
		add(ring.members[name])
	}
	for _, n := range c.seeds {
		add(n)
	}
	return doubtedLast(nodes)
}

func (c *cluster) trustsAnyNode() bool {
	return !c.candidates(route{})[0].liveness.isDoubted.Load()
}

func (c *cluster) onRingHash(hash uint64) {
	if hash != 0 && hash != c.ring.Load().hash {
		c.suspectRing()
	}
}

func (c *cluster) suspectRing() {
	select {
	case c.stale <- struct{}{}:
	default:
	}
}

func (c *cluster) keepFresh() {
	defer close(c.ended)
	defer c.disconnect()
	for sleep(c.lifetime, refreshIntervalMin) {
		select {
		case <-c.lifetime.Done():
		case <-c.stale:
		case <-time.After(refreshInterval):
		}
		c.refresh() // The previous ring serves until a download succeeds.
	}
}

// refresh asks each node once and without pauses, because requests may be waiting for an adoption.
func (c *cluster) refresh() {
	var hasMetOwn, hasMetForeign atomic.Bool
	everyNode := call{effect: reads, kind: ringKind, survey: c.candidates(route{})}
	told, err := ask(c.lifetime, c, everyNode, func(ctx context.Context, l *link) (toldRing, error) {
		told, err := downloadRing(ctx, l)
		if failed := errorOf(err, reads); failed != nil && failed.isAnswer() {
			hasMetOwn.Store(true)
		} else if failed != nil && failed.Reason == wrongCluster {
			hasMetForeign.Store(true)
		}
		return told, err
	})
	if err == nil {
		// A reply without an origin does not unpin the client.
		_ = c.take(told, cmp.Or(told.Origin, c.origin.get()))
	} else if hasMetForeign.Load() && !hasMetOwn.Load() {
		c.adopt()
	}
}

// adopt moves to the cluster that all seeds belong to, if there is one: ours was wiped, or restored into a new one.
func (c *cluster) adopt() {
	told, err := c.askRing(c.seeds[0], "")
	if err != nil {
		return
	}
	for _, n := range c.seeds[1:] {
		// Every node accepts the empty origin, so there the answers must agree.
		other, err := c.askRing(n, told.Origin)
		if err != nil || told.Origin == "" && other.Origin != "" {
			return
		}
	}
	if c.take(told, told.Origin) != nil {
		return
	}
	c.descriptions.forgetAll()
	for _, n := range c.nodes {
		n.liveness.onServed()
	}
	slog.Warn("rejoin: no node of the cluster answers, and all given addresses lead to another one; this client now uses that cluster")
}

func (c *cluster) askRing(n *node, origin string) (toldRing, error) {
	return ask(withOrigin(c.lifetime, origin), c, call{effect: reads, kind: ringKind, survey: []*node{n}}, downloadRing)
}

type toldRing struct {
	*rejoinpb.RingResponse
	by *node
}

func downloadRing(ctx context.Context, l *link) (toldRing, error) {
	told, err := l.cluster.Ring(ctx, &rejoinpb.RingRequest{})
	if err == nil && len(told.Members) == 0 {
		err = unavailable("", "%s knows no members yet", l.node.address)
	}
	return toldRing{told, l.node}, err
}

// take pins the origin and uses the ring from now on, unless one of its addresses is invalid.
func (c *cluster) take(told toldRing, origin string) (err error) {
	fresh := &ring{hash: told.RingHash, routing: newRouting(told.RingResponse, c.config.Zone), members: map[string]*node{}}
	for _, member := range told.Members {
		// The node that answered stands in for members whose address it does not know.
		address := cmp.Or(c.config.Addresses[member.Node], member.Address, told.by.address)
		if fresh.members[member.Node], err = c.node(address); err != nil {
			return err
		}
		if cmp.Or(c.config.Addresses[member.Node], member.Address) != "" {
			fresh.addressed = append(fresh.addressed, fresh.members[member.Node])
		}
	}
	fresh.tokens = newTokenSource(told.RingResponse, fresh.members, c.config.Zone)
	c.origin.set(origin) // First, so that no request goes to an advertised address without it.
	c.ring.Store(fresh)
	c.retireOthers(fresh)
	return nil
}

func (c *cluster) node(url string) (*node, error) {
	address := addressOf(url)
	if c.nodes[address] == nil {
		n, err := newNode(address, c)
		if err != nil {
			return nil, err
		}
		c.nodes[address] = n
	}
	return c.nodes[address], nil
}

func (c *cluster) retireOthers(fresh *ring) {
	used := slices.AppendSeq(slices.Clone(c.seeds), maps.Values(fresh.members))
	for address, n := range c.nodes {
		if !slices.Contains(used, n) {
			delete(c.nodes, address)
			go func() {
				sleep(c.lifetime, drainTime)
				n.close()
			}()
		}
	}
}

func (c *cluster) disconnect() {
	for _, n := range c.nodes {
		n.close()
	}
}

func shuffle(nodes []*node) {
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
}

// doubled is first, doubled so many times but at most limit, and then shortened by up to half at random.
func doubled(first time.Duration, times int, limit time.Duration) time.Duration {
	longest := min(first<<min(times, 16), limit)
	return longest - rand.N(longest/2)
}

// sleep reports whether the pause passed before ctx ended.
func sleep(ctx context.Context, pause time.Duration) bool {
	return sleepUnless(ctx, pause, nil)
}

// sleepUnless is sleep, which the event cuts short too.
func sleepUnless(ctx context.Context, pause time.Duration, event <-chan struct{}) bool {
	select {
	case <-ctx.Done():
		return false
	case <-event:
		return false
	case <-time.After(pause):
		return true
	}
}
