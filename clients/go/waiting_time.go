// How long an attempt may be unanswered before it is late, learned for each bucket and method.
//
// Invariant: a late answer raises the time far more than one in time lowers it, so about one request in 400 is late,
// however slow the link or the rule.

package rejoin

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"
)

const (
	waitMin = 25 * time.Millisecond
	// Before the first answer.
	waitFirst = 250 * time.Millisecond
	// An answer in time takes this part off.
	waitDecay = 1024
	// One stall raises the time by at most this factor, however many requests it delays.
	waitGrowthMax = 6
	// With that of probes.
	waitingTimesMax = 1024
)

// kind is what requests that share a waiting time have in common.
type kind struct {
	bucket, method string
}

var ringKind = kind{method: "Ring"}

type waitingTime struct {
	// A time.Duration, or 0 before the first answer.
	learned atomic.Int64
}

func (w *waitingTime) get() time.Duration {
	return cmp.Or(time.Duration(w.learned.Load()), waitFirst)
}

// onAnswer learns from a request that began with the waiting time began. For a repeated read, overall counts from the
// attempt that was late first; otherwise it is the round trip.
func (w *waitingTime) onAnswer(began, roundTrip, overall time.Duration) {
	for {
		old := time.Duration(w.learned.Load())
		next := old - old/waitDecay
		if old == 0 {
			next = 2 * roundTrip
		} else if overall > began {
			next = max(old, min(overall*3/2, waitGrowthMax*began))
		}
		if next = max(next, waitMin); next == old || w.learned.CompareAndSwap(int64(old), int64(next)) {
			return
		}
	}
}

type waitingTimes struct {
	probes waitingTime

	mutex  sync.Mutex // Guards the field below.
	byKind map[kind]*waitingTime
}

func (w *waitingTimes) of(wanted kind) *waitingTime {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	found := w.byKind[wanted]
	if found == nil {
		if w.byKind == nil || len(w.byKind)+1 >= waitingTimesMax {
			w.byKind = map[kind]*waitingTime{}
		}
		found = &waitingTime{}
		w.byKind[wanted] = found
	}
	return found
}

// forProbe lets the ring stand in until a probe is answered. The first probe of a client that only reads may be the
// one that has to find a dead connection.
func (w *waitingTimes) forProbe() time.Duration {
	return cmp.Or(time.Duration(w.probes.learned.Load()), min(w.of(ringKind).get(), waitFirst))
}
