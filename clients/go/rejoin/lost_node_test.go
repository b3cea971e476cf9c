// Late requests, doubted nodes, dead connections and waiting feeds, against fake nodes.

package rejoin

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
)

func get(ctx context.Context, bucket *Bucket) error {
	_, err := bucket.Get(ctx, "k")
	return err
}

func put(ctx context.Context, bucket *Bucket) error {
	_, err := bucket.Put(ctx, "k", nil)
	return err
}

func inBackground(work func() error) <-chan error {
	outcome := make(chan error, 1)
	go func() { outcome <- work() }()
	return outcome
}

func TestEveryKindOfReadPassesTwoFrozenNodes(t *testing.T) {
	for name, read := range map[string]func(context.Context, *Bucket) error{
		"get":   get,
		"batch": func(ctx context.Context, b *Bucket) error { return b.BatchGet(ctx, []string{"k"})[0].Err },
		"scan": func(ctx context.Context, b *Bucket) (err error) {
			for _, err = range b.Scan(ctx, Range{}) {
			}
			return err
		},
		"listing": func(ctx context.Context, b *Bucket) (err error) {
			for _, err = range b.Keys(ctx, "") {
			}
			return err
		},
		"description": func(ctx context.Context, b *Bucket) error {
			_, err := b.askDescription(ctx, time.Hour)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, bucket, nodes := fakeCluster(t)
			nodes[0].behave(freeze)
			nodes[1].behave(freeze)
			for range 10 {
				must(t, read(ctx, bucket))
			}
		})
	}
}

func TestAReadPassesAFrozenNodeAlthoughAnOverloadHasRaisedItsWaitingTime(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	bucket.cluster.waits.of(kind{"b", "Get"}).onAnswer(waitFirst, time.Hour, time.Now())
	nodes[0].behave(freeze)
	ctx, cancel := context.WithTimeout(ctx, 6*time.Second)
	defer cancel()
	must(t, get(ctx, bucket))
}

func TestAFrozenNodeDoesNotLengthenTheWaitingTime(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	waiting := bucket.cluster.waits.of(kind{"b", "Get"})
	waiting.onAnswer(waitFirst, time.Millisecond, time.Now())
	before := waiting.get()
	nodes[0].behave(freeze)
	must(t, get(ctx, bucket))
	if waiting.get() != before {
		t.Errorf("%v became %v", before, waiting.get())
	}
}

func TestACopySaysHowManyAttemptsAreInFlight(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	for _, n := range nodes {
		n.behave(only("Get", func(ctx context.Context, method string) error {
			if copies := metadata.ValueFromIncomingContext(ctx, "rejoin-copies"); len(copies) == 1 && copies[0] == "2" {
				return nil
			}
			return freeze(ctx, method)
		}))
	}
	must(t, get(ctx, bucket))
}

func TestAFrozenNodeGoesLastUntilItAnswersAProbe(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	nodes[0].behave(freeze)
	must(t, get(ctx, bucket))
	for range 50 {
		must(t, put(ctx, bucket))
	}
	if nodes[0].count("Put") != 0 || total(nodes, "Put") != 50 {
		t.Errorf("the frozen node got %d of %d puts", nodes[0].count("Put"), total(nodes, "Put"))
	}
	nodes[0].behave(nil)
	await(ctx, t, "the node is used again", func() bool { return put(ctx, bucket) == nil && nodes[0].count("Put") > 0 })
}

func TestALateWriteWithoutATokenIsNotRepeatedAndThoseThatWaitForRoomMoveOn(t *testing.T) {
	const puts = 3 * requestsMax
	ctx, bucket, nodes := fakeCluster(t)
	thawed := make(chan struct{})
	nodes[0].behave(func(ctx context.Context, _ string) error {
		select {
		case <-thawed:
		case <-ctx.Done():
		}
		return nil
	})
	outcomes := make(chan error, puts)
	for range puts {
		go func() { outcomes <- put(ctx, bucket) }()
	}
	for range puts - requestsMax {
		must(t, <-outcomes)
	}
	close(thawed)
	for range requestsMax {
		must(t, <-outcomes)
	}
	if sent := total(nodes, "Put"); sent != puts {
		t.Errorf("%d puts were sent %d times", puts, sent)
	}
}

func TestAWriteGoesToNoQuietNodeThatIsFrozenOrBehindAFailingProxy(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	nodes[0].behave(freeze)
	noBackend := failedWith(t, codes.Unavailable, "proxy", "NO_BACKEND", "not-stored")
	nodes[1].behave(func(context.Context, string) error { return noBackend })
	time.Sleep(signOfLife)
	must(t, put(ctx, bucket))
	if sent := total(nodes[:2], "Put"); sent != 0 {
		t.Errorf("%d puts went to them", sent)
	}
}

func TestAProxyThatRejectsHealthChecksHoldsUpNoWrite(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	noRoute := failedWith(t, codes.Unimplemented, "proxy", "NO_ROUTE", "")
	for _, n := range nodes {
		n.behave(only("Check", func(context.Context, string) error { return noRoute }))
	}
	time.Sleep(signOfLife)
	must(t, put(ctx, bucket))
}

func TestTheProbeOfANodeThatServesNothingIsPutOffLongerEachTime(t *testing.T) {
	var l liveness
	l.onDoubt(lateness)
	if !l.isProbeDue() {
		t.Error("the first probe after a late attempt waits")
	}
	for _, longest := range []time.Duration{1, 2, 4, 8, 16, 16} {
		l.onProbeAnswered()
		before := time.Now()
		l.onDoubt(lateness)
		if l.probeAt.Sub(before) < longest*time.Second/2 || time.Until(l.probeAt) > longest*time.Second {
			t.Errorf("the probe waits %v, not up to %d s", l.probeAt.Sub(before), longest)
		}
	}
	l.onServed()
	if l.onDoubt(lateness); !l.isProbeDue() {
		t.Error("a served request has not ended the pauses")
	}
}

func TestANodeWithoutAQuorumIsDoubtedAndAnOverloadedOneIsNot(t *testing.T) {
	for reason, isDoubted := range map[string]bool{"NOT_STORED": true, "TOO_FEW_REPLICAS": true, overloaded: false} {
		client, _ := scriptedClient(t)
		code := codes.Unavailable
		if reason == overloaded {
			code = codes.ResourceExhausted
		}
		c, refusal := client.cluster, errorOf(failedWith(t, code, "rejoin", reason, "not-stored"), writes)
		c.onOutcome(context.Background(), c.seeds[0].link.Load(), refusal)
		if c.seeds[0].liveness.isDoubted.Load() != isDoubted || c.retries.overloadedAt.IsZero() != isDoubted {
			t.Errorf("after %s the node is doubted: %t", reason, !isDoubted)
		}
	}
}

func TestWithoutABudgetOrUnderOverloadALateReadWaits(t *testing.T) {
	for name, prepare := range map[string]func(*retryBudget){
		"no budget": func(budget *retryBudget) { budget.owed = 2 * retryReserve * requestsPerRetry },
		"overload":  func(budget *retryBudget) { budget.overloadedAt = time.Now().Add(time.Hour) },
	} {
		ctx, bucket, nodes := fakeCluster(t)
		budget := &bucket.cluster.retries
		budget.mutex.Lock()
		prepare(budget)
		budget.mutex.Unlock()
		nodes[0].behave(only("Get", func(context.Context, string) error {
			time.Sleep(2 * waitFirst)
			return nil
		}))
		must(t, get(ctx, bucket))
		if sent := total(nodes, "Get"); sent != 1 {
			t.Errorf("%s: the get was sent %d times", name, sent)
		}
	}
}

func TestANewBucketIsFoundAlthoughOnlyALateNodeKnowsIt(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	missing := failedWith(t, codes.NotFound, "rejoin", "NO_SUCH_BUCKET", "not-stored")
	for _, n := range nodes[1:] {
		n.behave(only("Get", func(context.Context, string) error { return missing }))
	}
	nodes[0].behave(only("Get", func(context.Context, string) error {
		time.Sleep(3 * waitFirst)
		return nil
	}))
	must(t, get(ctx, bucket))
}

func TestSlowHealthyNodesGetFewerThanOneRepeatInAHundred(t *testing.T) {
	const callers, gets = 8, 4000
	ctx, bucket, nodes := fakeCluster(t)
	for _, n := range nodes {
		n.behave(func(context.Context, string) error {
			time.Sleep(waitMin + rand.N(waitMin/2))
			return nil
		})
	}
	var running sync.WaitGroup
	for range callers {
		running.Add(1)
		go func() {
			defer running.Done()
			for range gets / callers {
				if err := get(ctx, bucket); err != nil {
					t.Error(err)
					return
				}
			}
		}()
	}
	running.Wait()
	repeats := total(nodes, "Get") - gets
	if t.Logf("%d of %d gets were repeated", repeats, gets); repeats >= gets/100 {
		t.Fail()
	}
}

func TestTheWaitingTimeFollowsItsRule(t *testing.T) {
	const ms = time.Millisecond
	var w waitingTime
	now := time.Now()
	for _, step := range []struct{ began, roundTrip, pause, wanted time.Duration }{
		{250 * ms, 1000 * ms, 0, 2000 * ms},
		{2000 * ms, 512 * ms, 0, 1024 * ms},
		{1024 * ms, 900 * ms, 0, 1024 * ms},
		{1024 * ms, 900 * ms, 0, 1024 * ms},
		{1024 * ms, ms, 0, 1023 * ms},
		{25 * ms, 30 * ms, 0, 1023 * ms},
		{1000 * ms, 2000 * ms, 0, 3000 * ms},
		{1000 * ms, time.Hour, 0, 6000 * ms},
		{6000 * ms, ms, time.Minute, 1500 * ms},
		{1500 * ms, 100 * ms, time.Hour, 200 * ms},
	} {
		now = now.Add(step.pause)
		if w.onAnswer(step.began, step.roundTrip, now); w.get() != step.wanted {
			t.Errorf("%+v gave %v", step, w.get())
		}
	}
	for range 10_000 {
		w.onAnswer(w.get(), ms, now)
	}
	if w.get() != waitMin {
		t.Errorf("quick answers gave %v", w.get())
	}
}

// Pings would end a silent connection too, but only after 15 s, and with an unknown outcome for its writes.
func TestAClientWhoseConnectionsAreAllSilentOpensNewOnes(t *testing.T) {
	for name, request := range map[string]func(context.Context, *Bucket) error{"get": get, "put": put} {
		t.Run(name, func(t *testing.T) {
			ctx, bucket, nodes := fakeCluster(t)
			must(t, request(ctx, bucket))
			var links []*link
			for _, n := range nodes {
				links = append(links, bucket.member(n).link.Load())
				n.silence()
			}
			time.Sleep(signOfLife)
			start := time.Now()
			must(t, request(ctx, bucket))
			t.Log("recovered after", time.Since(start))
			for index, n := range nodes {
				if bucket.member(n).link.Load() != links[index] {
					await(ctx, t, "the old connection is closed", func() bool { return links[index].connection.GetState() == connectivity.Shutdown })
					return
				}
			}
			t.Error("no connection was replaced")
		})
	}
}

func TestAWriteInFlightFinishesOnAReplacedConnection(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	released := make(chan struct{})
	for _, n := range nodes {
		n.behave(only("Put", func(context.Context, string) error {
			<-released
			return nil
		}))
	}
	outcome := inBackground(func() error { return put(ctx, bucket) })
	await(ctx, t, "the put has arrived", func() bool { return total(nodes, "Put") == 1 })
	for _, n := range nodes {
		fresh, err := newLink(bucket.member(n))
		must(t, err)
		bucket.member(n).adopt(fresh)
	}
	must(t, get(ctx, bucket))
	close(released)
	must(t, <-outcome)
}

// waitingFeed returns once a page waits at the first node.
func waitingFeed(ctx context.Context, t *testing.T, bucket *Bucket, first *fakeNode) <-chan error {
	first.behave(only("Changes", freeze))
	outcome := inBackground(func() (err error) {
		for _, err = range bucket.CollectionChanges(ctx, "c", Feed{}) {
			break
		}
		return err
	})
	await(ctx, t, "the feed waits", func() bool { return first.count("Changes") > 0 })
	return outcome
}

func TestAFeedStaysAtANodeThatAnswersProbesAndLeavesAFrozenOne(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	outcome := waitingFeed(ctx, t, bucket, nodes[0])
	await(ctx, t, "the node is probed", func() bool { return nodes[0].count("Check") >= 3 })
	if sent := total(nodes[1:], "Changes"); sent != 0 {
		t.Errorf("the feed went to other nodes %d times", sent)
	}
	nodes[0].behave(freeze)
	start := time.Now()
	must(t, <-outcome)
	t.Log("moved after", time.Since(start))
}

func TestAFeedAndAWatchStartAgainWhenTheirNodesConnectionIsReplaced(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	watch, err := bucket.Watch(ctx)
	must(t, err)
	defer watch.Close()
	outcome := waitingFeed(ctx, t, bucket, nodes[0])
	old := bucket.member(nodes[0]).link.Load()
	nodes[0].behave(nil)
	nodes[0].silence()
	must(t, <-outcome)
	await(ctx, t, "the connection is replaced", func() bool { return get(ctx, bucket) == nil && bucket.member(nodes[0]).link.Load() != old })
	await(ctx, t, "the watch resumes", func() bool { return nodes[0].count("Watch") >= 2 })
}

func TestAWatchDoesNotWaitForADoubtedNode(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	nodes[0].behave(freeze)
	must(t, get(ctx, bucket))
	watch, err := bucket.Watch(ctx)
	must(t, errors.Join(err, ctx.Err()))
	watch.Close()
}

func TestAnIdleOrClosedClientDoesNotProbe(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	nodes[0].behave(freeze)
	must(t, get(ctx, bucket))
	frozen := bucket.member(nodes[0])
	<-frozen.probe().running.Done()
	probes := nodes[0].count("Check")
	await(ctx, t, "another probe is due", frozen.liveness.isProbeDue)
	time.Sleep(signOfLife)
	if more := nodes[0].count("Check") - probes; more != 0 {
		t.Errorf("the idle client sent %d probes", more)
	}
	bucket.cluster.waits.probes.learned = time.Hour
	endless := frozen.probe()
	bucket.cluster.close()
	await(ctx, t, "the probe has ended", func() bool { return endless.running.Err() != nil })
}
