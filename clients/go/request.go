// The attempts of one request: one node after another, and one more at the same time whenever a read is late.
//
// The caller's goroutine makes the attempts. If one of a read is late, the goroutine of its timer takes the lead and
// makes the further ones. Only the goroutine in the lead starts attempts.
//
// Invariant: a request ends by its deadline, and all its attempts end before it does. A write is in flight at one node
// at a time, and is repeated only if its error allows.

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
}

// isSentAlone says that a late attempt is waited for, so that it pays to probe the node first.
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
	wait             time.Duration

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
}

// ask tries nodes until send succeeds, an error forbids another attempt, or attempts or time are used up. For a read,
// send may run several times at once.
func ask[R any](ctx context.Context, c *cluster, call call, send func(context.Context, *link) (R, error)) (R, error) {
	r := &request[R]{call: call, cluster: c, send: send, waiting: c.waits.of(call.kind), running: 1}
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
		if !r.record(made, reply, failed) || !r.pause(ctx, failed) {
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
	case r.isSpent():
		return false
	case len(r.untried) > 0:
		r.untried = doubtedLast(r.untried)
	case r.survey != nil:
		r.untried, r.rounds = slices.Clone(r.survey), 1
		return true
	default:
		r.untried = r.cluster.candidates(r.route)
		r.rounds++
	}
	if r.survey == nil {
		for _, n := range r.untried {
			n.probeIfDue()
		}
	}
	return true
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
	return r.attempts >= attemptsMax || r.failed != nil && r.failed.Class == ErrRefused
}

// choose takes a node from the untried ones.
func (r *request[R]) choose(ctx context.Context) (n *node, failed *Error) {
	r.attempts++
	index := 0
	if r.isSentAlone() {
		if index, failed = firstResponsive(ctx, r.untried); failed != nil {
			r.untried = nil
			return nil, failed
		}
	}
	n = r.untried[index]
	r.untried = slices.Delete(r.untried, index, index+1)
	return n, nil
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
	sentAt, connecting := time.Now(), a.link.timeToConnect()
	r.timers.Add(1)
	timer := time.AfterFunc(connecting+r.wait, func() {
		defer r.timers.Done()
		r.onLate(ctx, a)
	})
	if failed = n.connect(ctx, a.link.connection, connectWait); failed == nil {
		if connecting > 0 {
			sentAt = time.Now()
		}
		var err error
		reply, err = r.send(withCopies(ctx, copies), a.link)
		failed = errorOf(err, r.effect)
	}
	if timer.Stop() {
		r.timers.Done()
	}
	r.cluster.onOutcome(ctx, a.link, failed)
	// A copy that wins shows that a node was silent, not how long answers take.
	if copies == 0 && (failed == nil || failed.isAnswer() && failed.Reason != overloaded) {
		now := time.Now()
		r.waiting.onAnswer(r.began, now.Sub(sentAt), now)
	}
	return reply, failed
}

// withCopies says how many earlier attempts are in flight, so that the node can hold back a large reply.
func withCopies(ctx context.Context, copies int) context.Context {
	if copies == 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, copiesHeader, strconv.Itoa(copies))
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
	if r.isSentAlone() {
		return
	}
	if deadline, _ := ctx.Deadline(); r.survey == nil && !r.cluster.retries.tryRepeat() {
		sleep(ctx, time.Until(deadline)/2)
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
	case failed == nil:
		r.reply, r.failed, r.isSettled = reply, nil, true
	case !failed.allowsAnotherNode() && r.survey == nil:
		r.failed, r.isSettled = failed, true
	case r.failed == nil:
		r.failed = failed
	// The word of a node that answered says more than the silence of another.
	case r.failed.isAnswer() && !failed.isAnswer():
	case r.failed.Class != ErrRefused && r.failed.Reason != "NO_WHOLE_REPLICA":
		r.failed = failed
	}
	if r.isSettled {
		r.end()
	}
	return hasLead && !r.isSettled
}

// pause waits as long as the next attempt has to, and reports whether there is one.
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
