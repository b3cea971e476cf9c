// The attempts of one request: one node after another, and one more at the same time whenever a read, or a write with a
// token, is late.
//
// The caller's goroutine makes the attempts. If such a one is late, the goroutine of its timer takes the lead and makes
// the further ones. Only the goroutine in the lead starts attempts.
//
// Invariant: a request ends by its deadline, and all its attempts end before it does. A write without a token is in
// flight at one node at a time, and is repeated only if its error allows.

package rejoin

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
)

const (
	copiesHeader = "rejoin-copies"
	attemptsMax  = 16
	// The first pause between two attempts; it doubles up to the maximum.
	backoffFirst = 10 * time.Millisecond
	backoffMax   = 500 * time.Millisecond
)

// call describes a request.
type call struct {
	effect effect
	kind   kind
	// The key whose replicas are tried first, if any.
	route route
	// In place of the client's timeout, if not 0.
	timeout time.Duration
	// The node may hold its answer back, so it is never late. The request brings its own connection.
	isLongPoll bool
	// Safe to repeat, but too costly to run twice at a time.
	isUpload bool
	// If there are any, only these nodes are asked: each once, without pauses, and whatever the others have refused.
	survey []*node
	// For a put, a delete, an operation or a batch. It has the results, and says when the request is over.
	ledger *ledger
}

// isSentAlone says that a late attempt is waited for unless it has a token, so that it pays to probe the node first.
func (c call) isSentAlone() bool {
	return c.effect == writes || c.isUpload
}

type request[R any] struct {
	call
	cluster *cluster
	send    func(context.Context, *link) (R, error)
	end     context.CancelFunc
	waiting *waitingTime
	// The waiting time at the start.
	began  time.Duration
	timers sync.WaitGroup

	// These belong to the goroutine in the lead.
	untried          []*node
	rounds, attempts int
	hasOneAddress    bool
	wait             time.Duration
	// That of the latest attempt.
	lane int
	// When the latest attempt is late.
	lateAt time.Time
	// The node that gets the next attempt, which is not counted, in place of an untried one.
	fallback *node

	mutex sync.Mutex // Guards the fields below.
	// The attempt that has the lead, while it is in flight.
	leading *attempt
	// The goroutines that make attempts.
	running   int
	reply     R
	failed    *Error
	isSettled bool
}

type attempt struct {
	link *link
	// It has got as far as the ledger, if there is one.
	isLoaded bool
}

// ask tries nodes until send succeeds, an error forbids another attempt, or attempts or time are used up. For a read,
// send may run several times at once.
func ask[R any](ctx context.Context, c *cluster, call call, send func(context.Context, *link) (R, error)) (R, error) {
	r := &request[R]{call: call, cluster: c, send: send, waiting: c.waits.of(call.kind), running: 1, lane: noLane}
	ctx, r.end = context.WithTimeout(ctx, cmp.Or(call.timeout, c.config.Timeout))
	r.began = r.waiting.get()
	// After an overload the waiting time can exceed the timeout. A frozen node would then fail reads for a long time.
	deadline, _ := ctx.Deadline()
	r.wait = min(r.began, max(time.Until(deadline)/2, waitMin))
	c.retries.onRequest()
	r.run(ctx)
	r.timers.Wait()
	switch {
	case r.failed != nil:
		return r.reply, r.failed
	case !r.isSettled:
		return r.reply, unavailable("", "the context ended or the client was closed before a node was asked")
	}
	return r.reply, nil
}

// do is ask for a request without a reply.
func (c *cluster) do(ctx context.Context, call call, send func(context.Context, *link) error) error {
	_, err := ask(ctx, c, call, func(ctx context.Context, l *link) (struct{}, error) { return struct{}{}, send(ctx, l) })
	return err
}

// run makes attempts while it has the lead.
func (r *request[R]) run(ctx context.Context) {
	for ctx.Err() == nil && r.cluster.lifetime.Err() == nil && r.plan() {
		var reply R
		var made *attempt
		n, failed := r.choose(ctx)
		if failed == nil {
			made = &attempt{}
			reply, failed = r.attempt(ctx, n, made)
		}
		if !r.record(made, reply, failed) || !r.awaitTurn(ctx, failed) {
			break
		}
		ctx = withoutPipeline(ctx)
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.running--; r.running == 0 {
		r.end()
	}
}

// plan puts the untried nodes in order, and reports whether there is another attempt.
func (r *request[R]) plan() bool {
	switch {
	case r.fallback != nil:
		return true
	case r.isSpent():
		return false
	case len(r.untried) > 0:
		r.untried = doubtedLast(r.untried)
	case r.survey != nil:
		r.untried, r.rounds = slices.Clone(r.survey), 1
		return true
	default:
		r.untried = r.cluster.candidates(r.route)
		r.hasOneAddress = len(r.untried) == 1
		r.rounds++
	}
	if r.survey == nil {
		for _, n := range r.untried {
			n.probeIfDue()
		}
	}
	if r.rounds > 1 {
		r.preferIdle()
	}
	return true
}

// preferIdle puts the nodes that have the write in flight last, and leaves them out if a trusted node has not.
func (r *request[R]) preferIdle() {
	var idle, busy []*node
	for _, n := range r.untried {
		if r.ledger.hasWriteAt(n) {
			busy = append(busy, n)
		} else {
			idle = append(idle, n)
		}
	}
	if r.untried = idle; len(idle) == 0 || idle[0].liveness.isDoubted.Load() {
		r.untried = append(idle, busy...)
	}
}

func (r *request[R]) isSpent() bool {
	isRoundOver := r.rounds > 0 && len(r.untried) == 0
	if r.survey != nil {
		return isRoundOver
	}
	if !isRoundOver {
		return r.attempts >= attemptsMax
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	// A bucket that is missing after every node was asked does not exist.
	return r.attempts >= attemptsMax || r.failed != nil && r.failed.Class == ErrRefused && !r.ledger.hasUnsettledWrite()
}

// choose takes a node from the untried ones.
func (r *request[R]) choose(ctx context.Context) (n *node, failed *Error) {
	r.lateAt = time.Now().Add(r.wait)
	if n, r.fallback = r.fallback, nil; n != nil {
		return n, nil
	}
	r.attempts++
	index := 0
	if r.needsProbe() {
		if index, failed = firstResponsive(ctx, r.untried); failed != nil {
			r.untried = nil
			return nil, failed
		}
	}
	n = r.untried[index]
	r.untried = slices.Delete(r.untried, index, index+1)
	return n, nil
}

// needsProbe is false for a write with a token that is overdue already, or that has nowhere else to go.
func (r *request[R]) needsProbe() bool {
	return r.isSentAlone() && !((r.hasOneAddress || r.ledger.hasUnknown()) && r.ledger.hasOnlyTokens(r.untried[0]))
}

func (r *request[R]) attempt(ctx context.Context, n *node, a *attempt) (reply R, failed *Error) {
	r.mutex.Lock()
	r.leading = a
	copies := r.running - 1
	r.mutex.Unlock()
	if r.isLongPoll {
		return r.poll(ctx, n)
	}
	if a.link = n.enter(ctx); a.link == nil {
		r.attempts--
		return reply, unavailable("", "the request found no room at %s, and was not sent", n.address)
	}
	defer a.link.leave()
	if r.hasOneAddress {
		r.lane = r.cluster.lanes.choose(r.attempts == 1, r.lane)
	}
	lane := r.lane
	sentAt, connecting := time.Now(), a.link.timeToConnect()
	patience := connecting + r.wait + r.ledger.extraWait()
	r.lateAt = sentAt.Add(patience)
	r.timers.Add(1)
	timer := time.AfterFunc(patience, func() {
		defer r.timers.Done()
		r.onLate(ctx, a)
	})
	if failed = n.connect(ctx, a.link.connection, connectWait); failed == nil {
		if connecting > 0 {
			sentAt = time.Now()
		}
		var err error
		reply, err = r.send(withLane(r.withCopies(ctx, copies), lane), a.link)
		if err == nil && lane != noLane {
			r.cluster.lanes.onSuccess(lane, copies > 0)
		}
		failed, a.isLoaded = errorOf(err, r.effect), true
	}
	if timer.Stop() {
		r.timers.Done()
	}
	switch {
	case failed == errSuperseded:
	// The cause may be another node, and the next write can be repeated too.
	case failed != nil && failed.Reason == outcomeUnknown && r.ledger.hasToken(n):
		n.doubt(a.link, lateness)
		n.probeIfDue()
	default:
		r.cluster.onOutcome(ctx, a.link, failed)
	}
	// A copy that wins shows that a node was silent, not how long answers take.
	if copies == 0 && (failed == nil || failed.isAnswer() && failed.Reason != overloaded) {
		now := time.Now()
		r.waiting.onAnswer(r.began, now.Sub(sentAt), now)
	}
	return reply, failed
}

// withCopies says how many earlier attempts are in flight, so that the node can hold back a large reply.
func (c call) withCopies(ctx context.Context, copies int) context.Context {
	if copies == 0 || c.effect == writes {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, copiesHeader, strconv.Itoa(copies))
}

// withLane keeps the attempt off the shared stream, which a proxy holds at one node.
func withLane(ctx context.Context, lane int) context.Context {
	if lane == noLane {
		return ctx
	}
	return metadata.AppendToOutgoingContext(withoutPipeline(ctx), laneHeader, strconv.Itoa(lane))
}

// poll starts again if the node's connections are replaced, and ends if the node is left.
func (r *request[R]) poll(ctx context.Context, n *node) (R, *Error) {
	waiting, end := n.attend(ctx)
	defer end()
	for {
		l := n.link.Load()
		reply, err := r.send(waiting, l)
		failed := errorOf(err, r.effect)
		if failed != nil && !failed.isAnswer() && waiting.Err() != nil && ctx.Err() == nil {
			return reply, unavailable("UNREACHABLE", "%s does not respond", n.address)
		}
		if failed == nil || failed.isAnswer() || l == n.link.Load() || waiting.Err() != nil {
			r.cluster.onOutcome(ctx, l, failed)
			return reply, failed
		}
	}
}

func (r *request[R]) onLate(ctx context.Context, a *attempt) {
	a.link.node.doubt(a.link, lateness)
	if r.survey == nil {
		a.link.node.probeIfDue()
	}
	if r.ledger.isOver() {
		r.end() // Only the end of a stream is missing.
		return
	}
	if r.isSentAlone() && !r.ledger.hasToken(a.link.node) {
		return
	}
	if r.survey == nil {
		r.payForRepeat(ctx, nil)
	}
	r.mutex.Lock()
	takesLead := r.leading == a
	if takesLead {
		r.leading = nil
		r.running++
	}
	r.mutex.Unlock()
	if takesLead {
		if r.survey == nil {
			r.wait *= 2
		}
		r.run(withoutPipeline(ctx))
	}
}

// payForRepeat waits for half of the remaining time if the budget does not pay. It reports whether the repeat is due.
func (r *request[R]) payForRepeat(ctx context.Context, landing <-chan struct{}) bool {
	deadline, _ := ctx.Deadline()
	return r.cluster.retries.tryRepeat() || sleepUnless(ctx, time.Until(deadline)/2, landing)
}

// record keeps the outcome of an attempt, which is nil if no node responded. It reports whether its goroutine goes on.
func (r *request[R]) record(a *attempt, reply R, failed *Error) bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	hasLead := r.leading == a
	if hasLead {
		r.leading = nil
	}
	switch {
	case r.isSettled:
	case r.ledger != nil && a != nil && a.isLoaded:
		r.isSettled = r.ledger.isOver()
		if failed != nil && failed != errSuperseded && failed.allowsAnotherNode() {
			r.keep(failed)
		}
	case failed == nil:
		r.reply, r.failed, r.isSettled = reply, nil, true
	case !failed.allowsAnotherNode() && r.survey == nil:
		r.failed, r.isSettled = failed, true
	default:
		r.keep(failed)
	}
	if r.isSettled {
		r.end()
	}
	return hasLead && !r.isSettled
}

// keep needs the mutex.
func (r *request[R]) keep(failed *Error) {
	switch {
	case r.failed == nil:
		r.failed = failed
	// The word of a node that answered says more than the silence of another.
	case r.failed.isAnswer() && !failed.isAnswer():
	case r.failed.Class != ErrRefused && r.failed.Reason != "NO_WHOLE_REPLICA":
		r.failed = failed
	}
}

// awaitTurn waits as long as the next attempt has to, and reports whether there is one.
func (r *request[R]) awaitTurn(ctx context.Context, failed *Error) bool {
	if r.ledger == nil {
		return r.pause(ctx, failed)
	}
	if landing := r.ledger.nextLanding(); landing != nil {
		mayRepeat := !r.isSpent() && r.ledger.hasToken(nil)
		if mayRepeat && sleepUnless(ctx, time.Until(r.lateAt), landing) && r.payForRepeat(ctx, landing) {
			r.wait *= 2
			return true
		}
		select {
		case <-landing:
			failed = nil
		case <-ctx.Done():
			return false
		}
	}
	var latest *Error
	if latest, r.fallback = r.ledger.next(); failed == nil || failed == errSuperseded {
		failed = latest
	}
	return r.fallback != nil || r.pause(ctx, failed)
}

// pause is awaitTurn for a request that need not wait for another attempt.
func (r *request[R]) pause(ctx context.Context, failed *Error) bool {
	if r.isSpent() {
		return false
	}
	isNextUntried := r.rounds == 1 && len(r.untried) > 0
	if r.survey != nil || isNextUntried && failed.Reason != overloaded && failed.Reason != "NO_SUCH_BUCKET" {
		return true
	}
	pause := doubled(backoffFirst, max(r.attempts-1, 0), backoffMax)
	if failed.Reason == overloaded && !r.cluster.retries.trySpend() {
		pause = doubled(backoffMax, 0, backoffMax)
		if deadline, _ := ctx.Deadline(); pause >= time.Until(deadline) {
			return false
		}
	}
	return sleep(ctx, pause)
}
