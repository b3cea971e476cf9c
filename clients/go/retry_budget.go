// Limits how often a client repeats a request at once after OVERLOADED, so that retries do not multiply the overload.
//
// Invariant: beyond a reserve, there is at most one quick retry for ten requests.

package rejoin

import "sync"

const (
	// The requests that earn one retry.
	requestsPerRetry = 10
	// The retries that a client starts with, and the most that it can save up.
	retryReserve = 100
)

type retryBudget struct {
	mutex sync.Mutex // Guards the field below.
	// The requests that it would take to refill the reserve.
	owed int
}

func (b *retryBudget) onRequest() {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.owed = max(b.owed-1, 0)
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
