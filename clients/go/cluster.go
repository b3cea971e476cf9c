// The client's view of the cluster, and the loop that tries one node after another (Dynamo 6.4).
//
// Downloads the ring at the start, every ten seconds, and when a reply shows that it is stale.
//
// Invariant: a request ends by its deadline, is in flight at one node at a time, and is repeated only if its error
// allows. The client moves to another cluster only if no node of its own answers, and all seeds lead to the same other
// one.

package rejoin

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"rejoin/rejoinpb"
)

const (
	attemptsMax = 16
	// The first pause between two attempts; it doubles up to the maximum.
	backoffFirst = 10 * time.Millisecond
	backoffMax   = 500 * time.Millisecond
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
	// All connections, by address. After the start, only keepFresh uses them.
	nodes map[string]*node
	// Ends when the client is closed.
	lifetime context.Context
	end      context.CancelFunc
	ended    chan struct{}
}

// call describes a request to cluster.do.
type call struct {
	effect effect
	// The key whose replicas are tried first, if any.
	route route
	// In place of the client's timeout, if not 0.
	timeout time.Duration
	// The node may hold its answer back, so silence is no sign of trouble. The request brings its own connection.
	isLongPoll bool
	// Added to the timeout.
	wait time.Duration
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
	return c.do(ctx, call{effect: reads}, func(ctx context.Context, n *node) error {
		told, err := downloadRing(ctx, n)
		if err != nil {
			return err
		}
		return c.take(n, told, told.Origin)
	})
}

func (c *cluster) close() {
	c.end()
	<-c.ended
}

// do tries nodes until send succeeds, an error forbids another attempt, or attempts or time are used up.
func (c *cluster) do(ctx context.Context, call call, send func(context.Context, *node) error) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(call.timeout, c.config.Timeout)+call.wait)
	defer cancel()
	last := unavailable("", "the context ended or the client was closed before a node was asked")
	var untried []*node
	var hasChoice bool
	c.retries.onRequest()
	for attempt := 0; attempt < attemptsMax && ctx.Err() == nil && c.lifetime.Err() == nil; attempt++ {
		if len(untried) == 0 {
			if last.Class == ErrRefused {
				break // A bucket that is missing after every node was asked does not exist.
			}
			untried = c.candidates(call.route)
			hasChoice = len(untried) > 1
		}
		index := 0
		// A read can be repeated, so it pays for a probe only after a sign of trouble.
		if hasChoice && (call.effect == writes || attempt > 0 || untried[0].liveness.isOverdue()) {
			index = firstResponsive(ctx, untried)
		}
		var failed *Error
		if index < 0 {
			failed = unavailable("UNREACHABLE", "%s does not respond", untried[0].address)
			untried = nil
		} else {
			failed = c.attempt(ctx, untried[index], call, send)
			untried = slices.Delete(untried, index, index+1)
		}
		switch {
		case failed == nil:
			return nil
		case !failed.allowsAnotherNode():
			return failed
		// The word of a node that answered says more than the silence of another.
		case last.isAnswer() && !failed.isAnswer():
		case last.Class != ErrRefused && last.Reason != "NO_WHOLE_REPLICA":
			last = failed
		}
		pause := doubled(backoffFirst, attempt, backoffMax)
		if failed.Reason == "OVERLOADED" && !c.retries.trySpend() {
			pause = doubled(backoffMax, 0, backoffMax)
			if deadline, _ := ctx.Deadline(); pause >= time.Until(deadline) {
				return failed
			}
		}
		sleep(ctx, pause)
	}
	return last
}

func (c *cluster) attempt(ctx context.Context, n *node, call call, send func(context.Context, *node) error) *Error {
	// Waiting, and a read, get half of the time, so that a node that hangs leaves some for the next.
	deadline, _ := ctx.Deadline()
	left := time.Until(deadline)
	if left > call.wait {
		left += call.wait // A long wait is not halved.
	}
	half, cancel := context.WithTimeout(ctx, left/2)
	defer cancel()
	if !call.isLongPoll {
		n.liveness.onRequest()
		select {
		case n.slots <- struct{}{}:
			defer func() { <-n.slots }()
		case <-half.Done():
			return unavailable("", "the time was up before the request could be sent to %s", n.address)
		}
		if failed := n.connect(half, n.connection, connectWait); failed != nil {
			return failed
		}
	}
	if call.effect == reads {
		ctx = half
	}
	err := send(ctx, n)
	var failed *Error
	switch {
	case err == nil:
		n.onAnswer()
		return nil
	case errors.As(err, &failed):
		return failed
	}
	return c.onFailure(ctx, n, err).classify(call.effect)
}

// onFailure avoids a node that gave no answer of its own, unless the caller gave up, and a node of another cluster.
func (c *cluster) onFailure(ctx context.Context, n *node, err error) failure {
	failure := failureOf(err)
	if failure.reason != "" {
		n.liveness.onResponse()
	} else if ctx.Err() != context.Canceled {
		n.onSilence()
		c.suspectRing()
	}
	if failure.reason == wrongCluster {
		c.onForeign(n)
	}
	return failure
}

func (c *cluster) onForeign(n *node) {
	n.onSilence()
	c.suspectRing()
	if !n.wasForeign.Swap(true) {
		const advice = "check the nodes' advertise_client, or set Config.Addresses"
		slog.Warn("rejoin: " + n.address + " leads to a node of another cluster, and is avoided; " + advice)
	}
}

// candidates lists the nodes in the order in which they are tried: members, seeds, and last those that failed lately.
func (c *cluster) candidates(to route) []*node {
	ring := c.ring.Load()
	var members []*node
	for _, name := range ring.routing.order(to) {
		members = append(members, ring.members[name])
	}
	var first, last []*node
	seen := map[*node]bool{nil: true}
	for _, n := range append(members, c.seeds...) {
		switch {
		case seen[n]:
		case n.isAvoided():
			last = append(last, n)
		default:
			first = append(first, n)
		}
		seen[n] = true
	}
	return append(first, last...)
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
	var hasMetOwn, hasMetForeign bool
	for _, n := range c.candidates(route{}) {
		if c.lifetime.Err() != nil {
			return
		}
		told, failed := c.askRing(c.lifetime, n)
		if failed == nil {
			// A member of an earlier release names no origin.
			_ = c.take(n, told, cmp.Or(told.Origin, c.origin.get()))
			return
		}
		hasMetOwn = hasMetOwn || failed.isAnswer()
		hasMetForeign = hasMetForeign || failed.Reason == wrongCluster
	}
	if hasMetForeign && !hasMetOwn {
		c.adopt()
	}
}

// adopt moves to the cluster that all seeds belong to, if there is one: ours was wiped, or restored into a new one.
func (c *cluster) adopt() {
	told, failed := c.askRing(withOrigin(c.lifetime, ""), c.seeds[0])
	if failed != nil {
		return
	}
	for _, n := range c.seeds[1:] {
		// Every node accepts the empty origin, so there the answers must agree.
		other, failed := c.askRing(withOrigin(c.lifetime, told.Origin), n)
		if failed != nil || told.Origin == "" && other.Origin != "" {
			return
		}
	}
	if c.take(c.seeds[0], told, told.Origin) != nil {
		return
	}
	c.descriptions.forgetAll()
	for _, n := range c.nodes {
		n.forgetFailures()
	}
	slog.Warn("rejoin: no node of the cluster answers, and all given addresses lead to another one; this client now uses that cluster")
}

func (c *cluster) askRing(ctx context.Context, n *node) (told *rejoinpb.RingResponse, failed *Error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	failed = c.attempt(ctx, n, call{effect: reads}, func(ctx context.Context, n *node) (err error) {
		told, err = downloadRing(ctx, n)
		return err
	})
	return told, failed
}

func downloadRing(ctx context.Context, n *node) (*rejoinpb.RingResponse, error) {
	told, err := n.cluster.Ring(ctx, &rejoinpb.RingRequest{})
	if err == nil && len(told.Members) == 0 {
		return nil, unavailable("", "%s knows no members yet", n.address)
	}
	return told, err
}

// take pins the origin and uses the ring from now on, unless one of its addresses is invalid.
func (c *cluster) take(asked *node, told *rejoinpb.RingResponse, origin string) (err error) {
	fresh := &ring{hash: told.RingHash, routing: newRouting(told, c.config.Zone), members: map[string]*node{}}
	for _, member := range told.Members {
		// The node that answered stands in for members whose address it does not know.
		address := cmp.Or(c.config.Addresses[member.Node], member.Address, asked.address)
		if fresh.members[member.Node], err = c.node(address); err != nil {
			return err
		}
		if cmp.Or(c.config.Addresses[member.Node], member.Address) != "" {
			fresh.addressed = append(fresh.addressed, fresh.members[member.Node])
		}
	}
	c.origin.set(origin) // First, so that no request goes to an advertised address without it.
	c.ring.Store(fresh)
	c.retireOthers(fresh)
	return nil
}

func (c *cluster) node(url string) (*node, error) {
	address := addressOf(url)
	if c.nodes[address] == nil {
		n, err := newNode(address, c.config, &c.origin)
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
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pause):
		return true
	}
}
