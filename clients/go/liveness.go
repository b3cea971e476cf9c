// Tells a frozen node from one that responds, before a request is committed to it.
//
// A write that a frozen node has received cannot go to another, so a node that has been quiet is probed first.
//
// Invariant: a node has one probe in flight at most, and a slow node is passed over only for one that has responded.

package rejoin

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// For so long after an answer, a node gets writes without a probe.
	signOfLife = 500 * time.Millisecond
	// How long a probe may take before the next node is probed too. Three frozen nodes then cost less than a second.
	probeWait    = 200 * time.Millisecond
	probeTimeout = 10 * time.Second
)

// liveness knows when one node last responded, and what it has left unanswered since.
type liveness struct {
	connection *grpc.ClientConn

	mutex       sync.Mutex // Guards the fields below.
	respondedAt time.Time
	// The first request and the first probe since then, or zero.
	askedAt, probedAt time.Time
	// Ends with the latest probe.
	probing context.Context
}

// firstResponsive returns the index of the first node that has responded lately, or of the first that responds to a
// probe within half of the time that is left. It returns -1 if there is none.
func firstResponsive(ctx context.Context, nodes []*node) int {
	since := time.Now().Add(-signOfLife)
	if nodes[0].liveness.hasRespondedSince(since) {
		return 0
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	index := -1
	for index < 0 && ctx.Err() == nil {
		index = probeRound(ctx, nodes, since)
	}
	return index
}

// probeRound returns the index of a node to use, or else -1 as soon as that may have changed.
func probeRound(ctx context.Context, nodes []*node, since time.Time) int {
	ctx, wake := context.WithCancel(ctx)
	defer wake()
	wait := probeWait
	for index, n := range nodes {
		// A probe would expose the token too. The attempt refuses such a node.
		if n.exposesToken || n.liveness.hasRespondedSince(since) {
			return index
		}
		probing, left := n.liveness.startProbe()
		stop := context.AfterFunc(probing, wake)
		defer stop()
		if left > 0 {
			wait = left
			break
		}
	}
	sleep(ctx, wait)
	return -1
}

func (l *liveness) onRequest() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.askedAt = cmp.Or(l.askedAt, time.Now())
}

func (l *liveness) onResponse() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.respondedAt = time.Now()
	l.askedAt, l.probedAt = time.Time{}, time.Time{}
}

func (l *liveness) isOverdue() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return isLate(l.askedAt) || isLate(l.probedAt)
}

func (l *liveness) hasRespondedSince(since time.Time) bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.respondedAt.After(since)
}

// startProbe returns the probe in flight, and how long to wait for it before the next node is considered.
func (l *liveness) startProbe() (context.Context, time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.probedAt = cmp.Or(l.probedAt, time.Now())
	if l.probing == nil || l.probing.Err() != nil {
		ctx, end := context.WithTimeout(context.Background(), probeTimeout)
		l.probing = ctx
		go func(probedAt time.Time) {
			defer end()
			l.probe(ctx, probedAt)
		}(l.probedAt)
	}
	return l.probing, probeWait - time.Since(l.probedAt)
}

func (l *liveness) probe(ctx context.Context, probedAt time.Time) {
	// The refusal of a distant node of another cluster would pass for silence, and no request would learn the cause.
	err := l.connection.Invoke(withOrigin(ctx, ""), "/grpc.health.v1.Health/Check", &emptypb.Empty{}, &emptypb.Empty{})
	// A prompt failure is a response too: the request will fail as quickly, and report the cause.
	if isLate(probedAt) && slices.Contains(transientCodes, status.Code(err)) {
		sleep(ctx, probeWait)
		return
	}
	l.onResponse()
}

func isLate(sentAt time.Time) bool {
	return !sentAt.IsZero() && time.Since(sentAt) > probeWait
}
