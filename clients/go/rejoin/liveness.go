// Whether the client doubts a node, and when it may probe it next.
//
// A node that is cut off from its peers still answers probes. So the pause before a probe grows until the node has
// served a request.
//
// Invariant: doubt only changes the order of nodes. A doubted node is still asked if no other serves the request.

package rejoin

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// For so long after an answer, a node gets writes and keeps feeds without a probe.
	signOfLife = 500 * time.Millisecond
	// The longest first pause before a probe; it doubles up to the maximum.
	probePauseFirst = time.Second
	probePauseMax   = 16 * time.Second
)

// cause is why a node is doubted.
type cause int

const (
	lateness cause = iota
	failedConnection
	doubtfulAnswer
)

type liveness struct {
	// Set only with the mutex held.
	isDoubted atomic.Bool

	mutex sync.Mutex // Guards the fields below.
	// Zero if the node has been silent since.
	answeredAt         time.Time
	doubtedAt, probeAt time.Time
	// Since the node last served a request: whether it was doubted, and how often a probe was put off.
	wasDoubted bool
	pauses     int
	// Closed when the next doubt begins. It is nil until someone waits for that.
	doubtBegins chan struct{}
}

func (l *liveness) onDoubt(why cause) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.answeredAt = time.Time{}
	if why == doubtfulAnswer {
		l.answeredAt = time.Now()
	}
	if l.isDoubted.Swap(true) {
		return
	}
	l.doubtedAt = time.Now()
	l.probeAt = l.doubtedAt
	if why != lateness || l.wasDoubted {
		l.putProbeOff()
	}
	l.wasDoubted = true
	if l.doubtBegins != nil {
		close(l.doubtBegins)
		l.doubtBegins = nil
	}
}

func (l *liveness) onServed() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.answeredAt, l.wasDoubted, l.pauses = time.Now(), false, 0
	l.isDoubted.Store(false)
}

func (l *liveness) onProbeAnswered() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.answeredAt = time.Now()
	l.isDoubted.Store(false)
}

func (l *liveness) onProbeFailed() {
	l.onDoubt(failedConnection)
	l.mutex.Lock()
	defer l.mutex.Unlock()
	// Writes that have no other node probe ahead of time, which must not lengthen the pause.
	if !time.Now().Before(l.probeAt) {
		l.putProbeOff()
	}
}

// putProbeOff needs the mutex.
func (l *liveness) putProbeOff() {
	l.probeAt = time.Now().Add(doubled(probePauseFirst, l.pauses, probePauseMax))
	l.pauses++
}

func (l *liveness) isProbeDue() bool {
	if !l.isDoubted.Load() {
		return false
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return !time.Now().Before(l.probeAt)
}

// quietFor is the time since the last answer. It is very long if the node has failed to answer since.
func (l *liveness) quietFor() time.Duration {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return time.Since(l.answeredAt)
}

// doubtedFor is 0 if the node is not doubted.
func (l *liveness) doubtedFor() time.Duration {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if !l.isDoubted.Load() {
		return 0
	}
	return max(time.Since(l.doubtedAt), 1)
}

func (l *liveness) nextDoubt() <-chan struct{} {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.doubtBegins == nil {
		l.doubtBegins = make(chan struct{})
	}
	return l.doubtBegins
}

// doubtedLast moves the doubted nodes to the end, and keeps the order otherwise.
func doubtedLast(nodes []*node) []*node {
	var doubted []*node
	trusted := nodes[:0]
	for _, n := range nodes {
		if n.liveness.isDoubted.Load() {
			doubted = append(doubted, n)
		} else {
			trusted = append(trusted, n)
		}
	}
	return append(trusted, doubted...)
}
