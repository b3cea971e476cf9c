// What the attempts of a request have shown about each of its items: one write, or the items of a batch.
//
// A write is settled while none of its attempts is in flight or has an unknown outcome. The ledger decides what an
// attempt carries, and the request decides when and where it goes.
//
// Invariant: a write that is not settled is sent only with the token that it has, and ends only in success or with an
// unknown outcome.

package rejoin

import (
	"context"
	"slices"
	"sync"
	"time"
)

// A write's attempt is late only after so much more for each kB, so that copies do not starve each other on a slow link.
const waitPerKilobyte = 2 * time.Millisecond

// errSuperseded ends an attempt that other attempts have left nothing to do. It says nothing about its node.
var errSuperseded = unavailable("", "another attempt has taken this one's place")

// entry is one item. The ledger's mutex guards it until the request has ended.
type entry struct {
	scope tokenScope
	// 0 for a read.
	sizeBytes int
	// That of the latest attempt.
	token   []byte
	flights []*flight
	// The error of an attempt that may have stored the write, and that of the attempt that settled it last.
	unknown, failed *Error
	// The node that could not use the token, and gets the next attempt without one.
	plainAt *node
	// It has its result.
	isOver bool
}

func (e *entry) isSettled() bool {
	return len(e.flights) == 0 && e.unknown == nil
}

// result takes the error of the request, which stands for an item that was never sent.
func (e *entry) result(unsent error) error {
	switch {
	case e.unknown != nil:
		return e.unknown
	case e.failed != nil:
		return e.failed
	case e.isOver:
		return nil
	}
	return unsent
}

// flight is one item in one attempt.
type flight struct {
	load  *load
	entry *entry
	// The item's place in the ledger.
	index  int
	token  []byte
	isSole bool
	// Another attempt has ended the item or spent this token.
	isSuperseded bool
	isAnswered   bool
	failed       *Error
}

// load is what one attempt carries.
type load struct {
	ledger  *ledger
	node    *node
	flights []flight
	cancel  context.CancelFunc
	// The flights that are neither answered nor superseded.
	awaited       int
	hasSuperseded bool
}

// ledger is nil for a request without items. The methods that a request calls in any case allow that.
type ledger struct {
	cluster *cluster
	effect  effect
	entries []*entry

	mutex sync.Mutex // Guards the fields below, the entries and the loads.
	// The entries that are not over.
	open   int
	latest *Error
	// The node that is to get the next attempt at once.
	fallback *node
	// Closed when an item has no attempt in flight any more. It is nil until someone waits for that.
	landing chan struct{}
}

func newLedger(c *cluster, effect effect, entries ...*entry) *ledger {
	return &ledger{cluster: c, effect: effect, entries: entries, open: len(entries), latest: errSuperseded}
}

// begin loads an attempt with the items that may be sent now, if any. Its context ends when it is superseded. The
// caller has to end the load.
func (l *ledger) begin(ctx context.Context, n *node) (context.Context, *load) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	carried := &load{ledger: l, node: n, flights: make([]flight, 0, l.open)}
	ctx, carried.cancel = context.WithCancel(ctx)
	// Such an attempt is neither counted nor paused for, so no other item may come along.
	isFallback := slices.ContainsFunc(l.entries, func(e *entry) bool { return e.plainAt == n && !e.isOver })
	for index, e := range l.entries {
		isSettled := l.effect == reads || e.isSettled()
		if e.isOver || !isSettled && e.token == nil || isFallback && e.plainAt != n {
			continue
		}
		if isSettled {
			e.token, e.plainAt = l.newToken(e, n), nil
		}
		carried.flights = append(carried.flights, flight{load: carried, entry: e, index: index, token: e.token, isSole: isSettled})
		e.flights = append(e.flights, &carried.flights[carried.awaited])
		carried.awaited++
	}
	l.fallback = nil
	return ctx, carried
}

func (l *ledger) newToken(e *entry, n *node) []byte {
	if e.plainAt == n {
		return nil
	}
	return l.cluster.ring.Load().tokens.issue(e.scope, n)
}

// succeed calls keep if this is the item's result. No two such calls of a ledger overlap.
func (f *flight) succeed(keep func()) {
	l, e := f.load.ledger, f.entry
	l.mutex.Lock()
	defer l.mutex.Unlock()
	f.land()
	if !e.isOver {
		e.unknown, e.failed = nil, nil
		l.close(e)
		keep()
	}
}

// fail takes a node's answer to this very item.
func (f *flight) fail(answer failure) {
	if f.token == nil {
		answer.writeToken = ""
	}
	if answer.writeToken == tokenSpent || answer.writeToken == tokenUnused {
		answer.outcome = notStored
	}
	l := f.load.ledger
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.onFailure(f, answer.classify(l.effect), answer.writeToken == tokenSpent)
}

// end fails the unanswered items with the error that has ended the attempt, and returns one that stands for all.
func (d *load) end(err error) error {
	defer d.cancel()
	l := d.ledger
	l.mutex.Lock()
	defer l.mutex.Unlock()
	var concluded error
	if len(d.flights) == 0 {
		concluded = errSuperseded
	}
	for index := range d.flights {
		switch f := &d.flights[index]; {
		case f.isAnswered:
		case !f.isSuperseded:
			l.onFailure(f, errorOf(err, l.effect), false)
			concluded = f.failed
		case concluded == nil:
			concluded = errSuperseded
		}
	}
	for index := range d.flights {
		switch f := &d.flights[index]; {
		case f.failed == nil:
		case !f.entry.isOver:
			return f.failed
		case concluded == nil && f.failed.doubtsNode:
			concluded = f.failed
		}
	}
	return concluded
}

// onFailure, close, supersede and land need the mutex.
func (l *ledger) onFailure(f *flight, failed *Error, isSpent bool) {
	e := f.entry
	f.failed = failed
	if f.land(); f.isSuperseded {
		return
	}
	if failed.Reason != tokenUnusable {
		l.latest = failed
	}
	switch {
	case isSpent:
		e.unknown = nil
		e.supersede()
	// The word of a node that answered says more than the silence of another.
	case failed.Class == ErrUnknownOutcome && (e.unknown == nil || failed.isAnswer()):
		e.unknown = failed
	}
	switch {
	case f.token != nil && !e.isSettled():
	case f.token != nil && failed.Reason == tokenUnusable:
		e.failed, e.plainAt, l.fallback = failed, f.load.node, f.load.node
		l.cluster.suspectRing()
	default:
		if e.failed = failed; !failed.allowsAnotherNode() {
			l.close(e)
		}
	}
	if !e.isOver && len(e.flights) == 0 && l.landing != nil {
		close(l.landing)
		l.landing = nil
	}
}

func (l *ledger) close(e *entry) {
	e.isOver = true
	l.open--
	e.supersede()
}

func (e *entry) supersede() {
	for _, f := range e.flights {
		f.isSuperseded, f.load.hasSuperseded = true, true
		f.load.awaitOneLess()
	}
	e.flights = nil
}

func (f *flight) land() {
	if f.isAnswered = true; !f.isSuperseded {
		f.entry.flights = slices.DeleteFunc(f.entry.flights, func(other *flight) bool { return other == f })
		f.load.awaitOneLess()
	}
}

func (d *load) awaitOneLess() {
	if d.awaited--; d.awaited == 0 && d.hasSuperseded {
		d.cancel()
	}
}

// hasOpen says whether an item without a result passes the test.
func (l *ledger) hasOpen(test func(*entry) bool) bool {
	if l == nil {
		return false
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return slices.ContainsFunc(l.entries, func(e *entry) bool { return !e.isOver && test(e) })
}

func (l *ledger) isOver() bool {
	return l != nil && !l.hasOpen(func(*entry) bool { return true })
}

func (l *ledger) hasUnsettledWrite() bool {
	return l.hasOpen(func(e *entry) bool { return l.effect == writes && !e.isSettled() })
}

func (l *ledger) hasUnknown() bool {
	return l.hasOpen(func(e *entry) bool { return e.unknown != nil })
}

func (l *ledger) hasWriteAt(n *node) bool {
	isThere := func(f *flight) bool { return f.load.node == n }
	return l.hasOpen(func(e *entry) bool { return l.effect == writes && slices.ContainsFunc(e.flights, isThere) })
}

// hasToken says whether a write has a token, or would get one at this node.
func (l *ledger) hasToken(n *node) bool {
	return l.hasOpen(func(e *entry) bool { return l.isTokened(e, n) })
}

func (l *ledger) hasOnlyTokens(n *node) bool {
	return l != nil && !l.hasOpen(func(e *entry) bool { return !l.isTokened(e, n) })
}

func (l *ledger) isTokened(e *entry, n *node) bool {
	if e.isSettled() {
		return l.newToken(e, n) != nil
	}
	return e.token != nil
}

// extraWait is added to the waiting time of the next attempt.
func (l *ledger) extraWait() time.Duration {
	sizeBytes := 0
	l.hasOpen(func(e *entry) bool {
		sizeBytes += e.sizeBytes
		return false
	})
	return time.Duration(sizeBytes) * waitPerKilobyte / 1000
}

// nextLanding is nil unless all that is left are writes in flight.
func (l *ledger) nextLanding() <-chan struct{} {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.effect == reads || slices.ContainsFunc(l.entries, func(e *entry) bool { return !e.isOver && len(e.flights) == 0 }) {
		return nil
	}
	if l.landing == nil {
		l.landing = make(chan struct{})
	}
	return l.landing
}

// next returns the latest failure, and the node that is to get the next attempt at once, if any.
func (l *ledger) next() (*Error, *node) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	fallback := l.fallback
	l.fallback = nil
	return l.latest, fallback
}
