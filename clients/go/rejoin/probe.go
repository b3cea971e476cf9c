// Probes, which tell a frozen node or a dead connection from one that responds.
//
// A write without a token that a frozen node has received cannot go to another, so a quiet node is probed first.
//
// Invariant: a node has one probe at a time, and only a request or a feed starts one.

package rejoin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// After so many waiting times, a probe also goes over a new connection. Both then have secondProbeTime.
	waitsUntilSecondProbe = 4
	secondProbeTime       = time.Second
)

type probe struct {
	// The first ends when the probe is late, and both when it has ended.
	timely, running context.Context
	// Set before running ends, unless the node has answered.
	failed *Error
}

// firstResponsive returns the index of the first node that has answered lately or answers a probe. A node is
// considered once the probes of all before it are late or have failed.
func firstResponsive(ctx context.Context, nodes []*node) (int, *Error) {
	if nodes[0].needsNoProbe() {
		return 0, nil
	}
	news := make(chan struct{}, 2*len(nodes))
	wake := func() { news <- struct{}{} }
	var probes []*probe
	for ctx.Err() == nil {
		isAnyTimely, isAnyRunning := false, false
		for index, p := range probes {
			isTimely, isRunning := p.timely.Err() == nil, p.running.Err() == nil
			if !isRunning && p.failed == nil || nodes[index].needsNoProbe() {
				return index, nil
			}
			isAnyTimely, isAnyRunning = isAnyTimely || isTimely, isAnyRunning || isRunning
		}
		switch next := len(probes); {
		case !isAnyTimely && next < len(nodes):
			if nodes[next].needsNoProbe() {
				return next, nil
			}
			p := nodes[next].probe()
			probes = append(probes, p)
			defer context.AfterFunc(p.timely, wake)()
			defer context.AfterFunc(p.running, wake)()
		case !isAnyRunning && next == len(nodes):
			return 0, probes[0].failed
		default:
			select {
			case <-news:
			case <-ctx.Done():
			}
		}
	}
	return 0, unavailable("UNREACHABLE", "%s does not respond%s", nodes[0].address, proxyAdvice(nodes[0].address))
}

// needsNoProbe holds too if a probe would expose the token. The attempt refuses such a node.
func (n *node) needsNoProbe() bool {
	return n.exposure != nil || n.liveness.quietFor() < signOfLife
}

func (n *node) probeIfDue() {
	if n.liveness.isProbeDue() {
		n.probe()
	}
}

// probe returns the probe in flight, or a new one.
func (n *node) probe() *probe {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.probing != nil && n.probing.running.Err() == nil {
		return n.probing
	}
	running, end := context.WithCancel(context.Background())
	timely, onLate := context.WithCancel(running)
	p := &probe{timely: timely, running: running}
	n.probing = p
	go func() {
		defer end()
		if p.failed = n.race(onLate); p.failed == nil {
			n.liveness.onProbeAnswered()
		} else {
			n.liveness.onProbeFailed()
		}
	}()
	return p
}

// race probes the node's connection, and if that stays silent a new one too. The first that answers is kept.
func (n *node) race(onLate func()) (failed *Error) {
	type outcome struct {
		link   *link
		failed *Error
	}
	old, wait := n.link.Load(), n.cluster.waits.forProbe()
	connecting := old.timeToConnect()
	patience := connecting + waitsUntilSecondProbe*wait
	ctx, cancel := context.WithTimeout(n.lifetime, patience+secondProbeTime)
	defer cancel()
	outcomes := make(chan outcome, 2)
	check := func(l *link) { outcomes <- outcome{l, l.check(ctx, wait)} }
	go check(old)
	late, dead := time.After(connecting+wait), time.After(patience)
	for pending := 1; pending > 0; {
		select {
		case <-late:
			n.doubt(old, lateness)
			onLate()
		case <-dead:
			if fresh, err := newLink(n); err == nil {
				defer func() {
					if n.link.Load() != fresh {
						fresh.connection.Close()
					}
				}()
				pending++
				go check(fresh)
			}
		case ended := <-outcomes:
			if failed = ended.failed; failed == nil {
				n.adopt(ended.link)
				return nil
			}
			pending--
		}
	}
	return failed
}

// check sends one health check, and learns from its round trip.
func (l *link) check(ctx context.Context, wait time.Duration) *Error {
	deadline, _ := ctx.Deadline()
	if failed := l.node.connect(ctx, l.connection, time.Until(deadline)); failed != nil {
		return failed
	}
	sentAt := time.Now()
	// The refusal of a distant node of another cluster would pass for silence, and no request would learn the cause.
	err := l.connection.Invoke(withOrigin(ctx, ""), "/grpc.health.v1.Health/Check", &emptypb.Empty{}, &emptypb.Empty{})
	// A proxy that lets no health check through must not hold up all writes.
	if failure := failureOf(err); err != nil && failure.reason == "" && !slices.Contains(requestAtFault, failure.code) {
		return unavailable("UNREACHABLE", "%s does not respond: %s", l.node.address, failure.message)
	}
	l.node.cluster.waits.probes.onAnswer(wait, time.Since(sentAt), time.Now())
	return nil
}
