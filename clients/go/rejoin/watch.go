// The changes of a bucket at all nodes, as one stream.
//
// Follows every member of the ring, and resumes a broken stream from its last position. Reports keys, not values.
//
// Invariant: each change of a replica on a followed node is reported at least once, or replaced by a resync.

package rejoin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	// Events that wait for the watcher. Beyond that the nodes wait, and later send a resync.
	eventsMax = 256
	// Dots that are remembered, to drop the reports of a write's other replicas.
	dotsMax = 64 << 10
)

// ErrWatchClosed is what [Watch.Next] returns once the watch or its client is closed.
var ErrWatchClosed = errors.New("rejoin: the watch is closed")

// Event says that a replica of a key changed. A get shows the change after the last event for the key.
type Event struct {
	// Resync is set in place of all other fields if changes may have been missed, or the bucket's resolver changed:
	// list the keys. Later changes are reported.
	Resync bool
	Key    string
	// IsLive says whether the key has a value.
	IsLive bool
	Dots   []string
}

// Watch is a stream of changes. A node that fails does not end it.
type Watch struct {
	cluster *cluster
	bucket  string
	prefix  string
	// Ends with the watch; its cause is what Next returns then.
	lifetime context.Context
	end      context.CancelCauseFunc
	// A nil change is a resync.
	changes  chan *rejoinpb.Changed
	hasBegun atomic.Bool
	coverage *coverage

	mutex    sync.Mutex // Guards the fields below.
	dots     map[string]bool
	dotOrder []string
}

// Watch follows the changes of this bucket at all nodes, from now on. ctx bounds only the start; close the watch.
func (b *Bucket) Watch(ctx context.Context) (*Watch, error) {
	return b.WatchPrefix(ctx, "")
}

// WatchPrefix is like [Bucket.Watch], for the keys that begin with prefix.
func (b *Bucket) WatchPrefix(ctx context.Context, prefix string) (*Watch, error) {
	w := &Watch{cluster: b.cluster, bucket: b.name, prefix: prefix, dots: map[string]bool{}}
	w.changes = make(chan *rejoinpb.Changed, eventsMax)
	w.coverage = &coverage{cluster: b.cluster, bucket: b.name, answered: map[*node]string{}}
	w.lifetime, w.end = context.WithCancelCause(b.cluster.lifetime)
	if err := w.begin(ctx); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// Close ends the watch.
func (w *Watch) Close() {
	w.end(ErrWatchClosed)
}

// Next waits for a change. It returns an [ErrRefused] if the bucket is removed, the caller loses its grant, or the
// members' addresses lead to too few of them (WRONG_NODE); that ends the watch.
//
// If ctx ends first, the watch goes on.
func (w *Watch) Next(ctx context.Context) (Event, error) {
	for w.lifetime.Err() == nil {
		select {
		case <-ctx.Done():
			return Event{}, ctx.Err()
		case <-w.lifetime.Done():
		case changed := <-w.changes:
			if changed == nil {
				return Event{Resync: true}, nil
			}
			if w.isNews(changed) {
				return Event{Key: string(changed.Key), IsLive: changed.IsLive, Dots: changed.Dots}, nil
			}
		}
	}
	if cause := context.Cause(w.lifetime); cause != context.Canceled {
		return Event{}, cause
	}
	return Event{}, ErrWatchClosed
}

// begin waits until each member is followed or has failed once, or is doubted. It fails if none is followed.
func (w *Watch) begin(ctx context.Context) error {
	members := w.members()
	type opening struct {
		node   *node
		failed *Error
	}
	openings := make(chan opening, len(members))
	followers := map[*node]context.CancelFunc{}
	for n := range members {
		var once sync.Once
		followers[n] = w.follow(n, func(failed *Error) { once.Do(func() { openings <- opening{n, failed} }) })
	}
	go w.followMembers(followers)

	ctx, cancel := context.WithTimeout(ctx, w.cluster.config.Timeout)
	defer cancel()
	last, isFollowed := unavailable("", "no node could be followed in time"), false
	isAwaited := func(n *node) bool { return !isFollowed || !n.liveness.isDoubted.Load() }
	for ctx.Err() == nil && slices.ContainsFunc(slices.Collect(maps.Keys(members)), isAwaited) {
		select {
		case <-ctx.Done():
		case <-time.After(doubtRecheck):
		case opened := <-openings:
			delete(members, opened.node)
			if opened.failed == nil {
				isFollowed = true
			} else if opened.failed.Reason == wrongNode {
				return opened.failed
			} else if last.Class != ErrRefused {
				last = opened.failed
			}
		}
	}
	if !isFollowed {
		return last
	}
	w.hasBegun.Store(true)
	return nil
}

func (w *Watch) members() map[*node]bool {
	members := map[*node]bool{}
	for _, n := range w.cluster.ring.Load().members {
		members[n] = true
	}
	return members
}

// followMembers starts and stops followers as nodes join and leave.
func (w *Watch) followMembers(followers map[*node]context.CancelFunc) {
	for sleep(w.lifetime, refreshIntervalMin) {
		members := w.members()
		for n, stop := range followers {
			if !members[n] {
				stop()
				delete(followers, n)
			}
		}
		for n := range members {
			if followers[n] == nil {
				followers[n] = w.follow(n, func(*Error) {})
			}
		}
	}
}

// follow listens to a node until it is stopped. It calls report with nil after each event, and with each error.
func (w *Watch) follow(n *node, report func(*Error)) context.CancelFunc {
	ctx, stop := context.WithCancel(w.lifetime)
	go func() {
		var position []byte
		for failures := 0; ctx.Err() == nil; failures++ {
			failed := w.listen(ctx, n, position, func(reached []byte) {
				position, failures = reached, 0
				report(nil)
			})
			if failed.Reason == wrongCluster {
				w.cluster.onForeign(n)
			}
			report(failed)
			if !failed.allowsAnotherNode() {
				w.end(failed)
			}
			sleep(ctx, doubled(backoffFirst, failures, backoffMax))
		}
	}()
	return stop
}

// listen forwards the events of one stream, and returns why it ended.
func (w *Watch) listen(ctx context.Context, n *node, position []byte, onPosition func([]byte)) *Error {
	current := n.link.Load()
	connection, err := n.leaseForWatch()
	if err != nil {
		return failureOf(err).classify(reads)
	}
	defer n.release(connection)
	if failed := n.connect(ctx, connection, w.cluster.config.Timeout); failed != nil {
		if ctx.Err() == nil {
			n.doubt(current, failedConnection)
		}
		return failed
	}
	defer w.coverage.forget(n)
	if failed := w.coverage.check(ctx, n, rejoinpb.NewClusterClient(connection)); failed != nil {
		return failed
	}
	request := &rejoinpb.WatchRequest{Bucket: w.bucket, Prefix: []byte(w.prefix), Position: position}
	stream, err := rejoinpb.NewKvClient(connection).Watch(ctx, request)
	for err == nil {
		var reply *rejoinpb.WatchResponse
		if reply, err = stream.Recv(); err != nil {
			break
		}
		// What this node stored between the start of the watch and its first event was not reported.
		if w.hasBegun.Load() && len(position) == 0 || reply.GetResync() != nil {
			w.forward(ctx, nil)
		}
		if changed := reply.GetChanged(); changed != nil {
			w.forward(ctx, changed)
		}
		position = reply.Position
		onPosition(position)
	}
	return failureOf(err).classify(reads)
}

func (w *Watch) forward(ctx context.Context, changed *rejoinpb.Changed) {
	select {
	case w.changes <- changed:
	case <-ctx.Done():
	}
}

// isNews reports whether the change has a dot that was not reported, or more dots than it names. It remembers them.
func (w *Watch) isNews(changed *rejoinpb.Changed) bool {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	isNews := len(changed.Dots) == 0 || len(changed.Dots) != int(changed.Standing)
	for _, dot := range changed.Dots {
		if !w.dots[dot] {
			isNews, w.dots[dot], w.dotOrder = true, true, append(w.dotOrder, dot)
		}
	}
	for len(w.dotOrder) > dotsMax {
		delete(w.dots, w.dotOrder[0])
		w.dotOrder = w.dotOrder[1:]
	}
	return isNews
}
