// How long an attempt may be unanswered before it is late, learned for each bucket and method.
//
// Invariant: a late answer raises the time far more than one in time lowers it, so about one request in 400 is late,
// however slow the link or the rule.

package rejoin

import (
	"cmp"
	"math"
	"sync"
	"time"
)

const (
	waitMin = 25 * time.Millisecond
	// Before the first answer.
	waitFirst = 250 * time.Millisecond
	// The very first answer often meets cold caches, so each of the first few may lower the time at once.
	waitFirstAnswers = 4
	// An answer in time takes this part off.
	waitDecay = 1024
	// With few requests, it would otherwise take hours until a stall is forgotten.
	waitHalfLife = 30 * time.Second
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
	mutex sync.Mutex // Guards the fields below.
	// 0 before the first answer.
	learned    time.Duration
	answeredAt time.Time
	answers    int
}

func (w *waitingTime) get() time.Duration {
	return w.or(waitFirst)
}

func (w *waitingTime) or(unknown time.Duration) time.Duration {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return cmp.Or(w.learned, unknown)
}

// onAnswer learns from a request that began with the waiting time began.
func (w *waitingTime) onAnswer(began, roundTrip time.Duration, now time.Time) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	old, next := w.learned, 2*roundTrip
	if old != 0 && roundTrip > began {
		next = max(old, min(roundTrip*3/2, waitGrowthMax*began))
	} else if old != 0 && w.answers < waitFirstAnswers {
		next = min(old, next)
	} else if old != 0 {
		faded := float64(old) * math.Exp2(-float64(now.Sub(w.answeredAt))/float64(waitHalfLife))
		next = min(old-old/waitDecay, max(next, time.Duration(min(faded, float64(old)))))
	}
	w.learned, w.answeredAt = max(next, waitMin), now
	w.answers = min(w.answers+1, waitFirstAnswers)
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
	return w.probes.or(min(w.of(ringKind).get(), waitFirst))
}
