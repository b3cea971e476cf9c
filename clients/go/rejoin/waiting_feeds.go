// Looks after the feeds that wait at one node. Silence is normal for them, so probes have to show that the node lives.
//
// Invariant: a node has one goroutine for all its feeds, and none soon after the last has left.

package rejoin

import (
	"context"
	"sync"
	"time"
)

// How long feeds stay at a doubted node.
const feedPatience = 500 * time.Millisecond

type waitingFeeds struct {
	mutex     sync.Mutex // Guards the fields below.
	leave     map[context.Context]context.CancelFunc
	isGuarded bool
}

// attend returns a context that ends when the feed should leave the node. The caller ends it too.
func (n *node) attend(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, leave := context.WithCancel(ctx)
	feeds := &n.feeds
	feeds.mutex.Lock()
	defer feeds.mutex.Unlock()
	if !feeds.isGuarded {
		feeds.leave, feeds.isGuarded = map[context.Context]context.CancelFunc{}, true
		go n.guardFeeds()
	}
	feeds.leave[ctx] = leave
	return ctx, func() {
		leave()
		feeds.mutex.Lock()
		defer feeds.mutex.Unlock()
		delete(feeds.leave, ctx)
	}
}

func (n *node) guardFeeds() {
	for n.feeds.needGuard() {
		pause := doubtRecheck
		quiet, doubted := n.liveness.quietFor(), n.liveness.doubtedFor()
		switch {
		case doubted >= feedPatience && n.cluster.trustsAnyNode():
			n.feeds.sendAway()
		// An early probe would keep the feeds at a node that answers nothing else.
		case doubted > 0 && doubted < feedPatience:
			n.probeIfDue()
			pause = feedPatience - doubted
		case quiet < signOfLife:
			pause = signOfLife - quiet
		default:
			n.probe()
		}
		if !sleep(n.lifetime, pause) {
			return
		}
	}
}

// needGuard reports whether any feed waits. If none does, the next one starts a new guard.
func (f *waitingFeeds) needGuard() bool {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.isGuarded = len(f.leave) > 0
	return f.isGuarded
}

func (f *waitingFeeds) sendAway() {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	for _, leave := range f.leave {
		leave()
	}
}
