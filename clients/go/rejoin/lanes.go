// Steers the attempts of a client that knows only a load balancer around a node that is lost behind it.
//
// Invariant: the lanes of one request's attempts are consecutive, so a balancer can send each to another node.

package rejoin

import "sync"

const (
	laneHeader = "rejoin-lane"
	noLane     = -1
	// Every number of nodes up to 16 divides it.
	laneCount = 720_720
	// A copy that wins adds this to the detour, and each request takes 1 from it. So repeats stay within their budget.
	detourStep = 10
	detourMax  = 100
	// Above this, first attempts have a lane too.
	detourFrom = 30
)

type lanes struct {
	mutex sync.Mutex
	// That of the latest success.
	good   int
	detour int
}

// choose is given the lane of the request's last attempt.
func (l *lanes) choose(isFirst bool, previous int) int {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if isFirst {
		detour := l.detour
		if l.detour = max(detour-1, 0); detour <= detourFrom {
			return noLane
		}
	}
	if previous == noLane {
		return l.good
	}
	return (previous + 1) % laneCount
}

func (l *lanes) onSuccess(lane int, isCopy bool) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.good = lane
	if isCopy {
		l.detour = min(l.detour+detourStep, detourMax)
	}
}
