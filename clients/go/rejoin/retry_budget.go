// Limits how often a client repeats a request that is late or has met OVERLOADED, so that it does not multiply an overload.
//
// Invariant: beyond a reserve, there is at most one quick retry for ten requests.

package rejoin

import (
	"sync"
	"time"
)

const (
	// The requests that earn one retry.
	requestsPerRetry = 10
	// The retries that a client starts with, and the most that it can save up.
	retryReserve = 100
	// For so long after OVERLOADED, lateness is put down to the load.
	overloadMemory = time.Second
)

type retryBudget struct {
	mutex sync.Mutex // Guards the fields below.
	// The requests that it would take to refill the reserve.
	owed         int
	overloadedAt time.Time
}

func (b *retryBudget) onRequest() {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.owed = max(b.owed-1, 0)
}

func (b *retryBudget) onOverloaded() {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.overloadedAt = time.Now()
}

// tryRepeat pays for the repeat of a late request, unless the cluster is overloaded.
func (b *retryBudget) tryRepeat() bool {
	b.mutex.Lock()
	isOverloaded := time.Since(b.overloadedAt) < overloadMemory
	b.mutex.Unlock()
	return !isOverloaded && b.trySpend()
}

// trySpend pays for one retry, if there is enough left.
func (b *retryBudget) trySpend() bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.owed+requestsPerRetry > retryReserve*requestsPerRetry {
		return false
	}
	b.owed += requestsPerRetry
	return true
}
