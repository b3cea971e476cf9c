// Which writes have a token, and how they are repeated, against fake nodes.

package rejoin

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

var (
	undecided      = failing(codes.Unavailable, outcomeUnknown, "unknown", "")
	noQuorum       = failing(codes.Unavailable, "NOT_STORED", notStored, "")
	refusal        = failing(codes.FailedPrecondition, "CONDITION_FAILED", notStored, "")
	unusable       = failing(codes.Unavailable, tokenUnusable, notStored, "")
	spentNoQuorum  = failing(codes.Unavailable, "NOT_STORED", notStored, tokenSpent)
	spentRefusal   = failing(codes.FailedPrecondition, "CONDITION_FAILED", notStored, tokenSpent)
	spentUnusable  = failing(codes.Unavailable, tokenUnusable, notStored, tokenSpent)
	unusedRefusal  = failing(codes.FailedPrecondition, "CONDITION_FAILED", "unknown", tokenUnused)
	unusedUnusable = failing(codes.Unavailable, tokenUnusable, "unknown", tokenUnused)
	unusedNoBucket = failing(codes.NotFound, "NO_SUCH_BUCKET", "unknown", tokenUnused)
	unusedNoFirst  = failing(codes.Unavailable, "FIRST_PRIMARY_UNREACHABLE", "unknown", tokenUnused)
)

type writer func(context.Context, *Bucket) error

var writers = map[string]writer{
	"put": put,
	"delete": func(ctx context.Context, b *Bucket) error {
		_, err := b.Delete(ctx, "k")
		return err
	},
	"operation": apply,
	"save": func(ctx context.Context, b *Bucket) error {
		_, err := b.save(ctx, &rejoinpb.PutRequest{Bucket: b.name, Key: []byte("k")}, newBase(nil))
		return err
	},
	"batched put":       func(ctx context.Context, b *Bucket) error { return b.BatchPut(ctx, []Item{{Key: "k"}})[0].Err },
	"batched operation": func(ctx context.Context, b *Bucket) error { return b.BatchApply(ctx, []Item{{Key: "k"}})[0].Err },
}

func apply(ctx context.Context, bucket *Bucket) error {
	_, err := bucket.Apply(ctx, "k", nil)
	return err
}

// forEveryWriter runs the tests side by side, because they mostly wait.
func forEveryWriter(t *testing.T, name string, test func(*testing.T, writer)) {
	for kind, write := range writers {
		t.Run(name+"/"+kind, func(t *testing.T) {
			t.Parallel()
			test(t, write)
		})
	}
}

func (f *fakeTokens) expect(t *testing.T, key, story string, class, err error) {
	t.Helper()
	if f.story(key) != story || !errors.Is(err, class) {
		t.Errorf("%s was sent as %q and ended with %v; expected %q and %v", key, f.story(key), err, story, class)
	}
}

func TestAWriteKeepsItsTokenUntilItIsSettled(t *testing.T) {
	all := "a!" + strings.Repeat(" a", attemptsMax-1)
	for name, row := range map[string]struct {
		answers []answer
		story   string
		class   error
	}{
		"success":               {[]answer{stored}, "a!", nil},
		"refusal":               {[]answer{refusal}, "a!", ErrRefused},
		"nothing stored":        {[]answer{noQuorum, stored}, "a! b!", nil},
		"unknown":               {[]answer{undecided, broken, stored}, "a! a a", nil},
		"spent by a refusal":    {[]answer{broken, spentRefusal}, "a! a", ErrRefused},
		"spent":                 {[]answer{broken, spentNoQuorum, refusal}, "a! a b!", ErrRefused},
		"unusable":              {[]answer{unusable, stored}, "a! -", nil},
		"unusable and spent":    {[]answer{broken, spentUnusable, stored}, "a! a -", nil},
		"unusable once":         {[]answer{unusable, noQuorum, stored}, "a! - b!", nil},
		"unusable, then broken": {[]answer{unusable, broken}, "a! -", ErrUnknownOutcome},
		"unsettled":             {[]answer{broken, unusedUnusable, unusedRefusal, refusal, unusedNoFirst, stored}, "a! a a a a a", nil},
		"never settled":         {[]answer{broken, unusedRefusal}, all, ErrUnknownOutcome},
		"bucket never found":    {[]answer{broken, unusedNoBucket}, all, ErrUnknownOutcome},
	} {
		forEveryWriter(t, name, func(t *testing.T, write writer) {
			ctx, bucket, _, tokens := tokenCluster(t, row.answers...)
			err := write(ctx, bucket)
			tokens.expect(t, "k", row.story, row.class, err)
			// An update would start again after this reason.
			if row.class == ErrUnknownOutcome && Reason(err) == "CONDITION_FAILED" {
				t.Errorf("the unknown outcome has the reason of a refusal: %v", err)
			}
		})
	}
}

func TestOnlyTheDescriptionGivesABucketTokens(t *testing.T) {
	forEveryWriter(t, "with tokens", func(t *testing.T, write writer) {
		ctx, bucket, _, tokens := tokenCluster(t, broken, stored)
		bucket.cluster.descriptions.forget("b")
		tokens.expect(t, "k", "a! a", nil, write(ctx, bucket))
	})
	forEveryWriter(t, "default", func(t *testing.T, write writer) {
		ctx, bucket, nodes, tokens := tokenCluster(t, stored, stored, broken, stored)
		tokens.usesWriteTokens.Store(false)
		bucket.cluster.descriptions.forget("b")
		must(t, write(ctx, bucket))
		described := total(nodes, "Describe")
		must(t, write(ctx, bucket))
		if again := total(nodes, "Describe") - described; again != 0 {
			t.Errorf("the second write took %d descriptions", again)
		}
		tokens.expect(t, "k", "- - -", ErrUnknownOutcome, write(ctx, bucket))
	})
	forEveryWriter(t, "no description", func(t *testing.T, write writer) {
		ctx, bucket, nodes, tokens := tokenCluster(t, broken, stored)
		for _, n := range nodes {
			n.behave(only("Describe", func(context.Context, string) error { return refusal(fakeWrite{}) }))
		}
		bucket.cluster.descriptions.forget("b")
		tokens.expect(t, "k", "-", ErrUnknownOutcome, write(ctx, bucket))
	})
}

func TestALateWriteIsRepeatedWithItsTokenAndTheOtherAttemptsAreCancelled(t *testing.T) {
	for name, row := range map[string]struct {
		answers []answer
		story   string
		class   error
	}{
		"success":            {[]answer{held, held, stored}, "a! a a", nil},
		"spent by a refusal": {[]answer{held, spentRefusal}, "a! a", ErrRefused},
		"spent":              {[]answer{held, spentNoQuorum, refusal}, "a! a b!", ErrRefused},
		"unsettled":          {[]answer{held, unusedUnusable, unusedRefusal, stored}, "a! a a a", nil},
	} {
		forEveryWriter(t, name, func(t *testing.T, write writer) {
			ctx, bucket, _, tokens := tokenCluster(t, row.answers...)
			setWriteWait(bucket, waitFirst)
			tokens.expect(t, "k", row.story, row.class, write(ctx, bucket))
			if nodes := tokens.nodes("k"); name != "spent" && slices.Contains(nodes[1:], nodes[0]) {
				t.Errorf("the write went to %v", nodes)
			}
			for _, attempt := range tokens.attempts("k") {
				await(ctx, t, "the attempt has ended", func() bool { return attempt.ctx.Err() != nil })
				if copies := metadata.ValueFromIncomingContext(attempt.ctx, copiesHeader); copies != nil {
					t.Errorf("a write names %v copies", copies)
				}
			}
		})
	}
}

func TestTheLastAttemptToEndSettlesAWrite(t *testing.T) {
	for name, row := range map[string]struct {
		first, second answer
		story         string
		class         error
	}{
		"success":        {stored, unusedRefusal, "a! a", nil},
		"refusal":        {refusal, unusedRefusal, "a! a", ErrRefused},
		"nothing stored": {noQuorum, unusedUnusable, "a! a", nil},
		"unknown":        {broken, unusedRefusal, "a! a a", nil},
		"spent":          {spentNoQuorum, held, "a! a b!", nil},
	} {
		forEveryWriter(t, name, func(t *testing.T, write writer) {
			ctx, bucket, _, tokens := tokenCluster(t)
			setWriteWait(bucket, waitFirst)
			// The budget pays for the second attempt alone, so a third follows only from the end of the others.
			bucket.cluster.retries.owed = (retryReserve - 1) * requestsPerRetry
			tokens.script("k", tokens.heldUntil("k", 2, row.first), row.second, stored)
			err := write(ctx, bucket)
			// Either answer may arrive last.
			if name == "nothing stored" {
				if row.story = "a! a b!"; tokens.story("k") != row.story {
					row.story = "a! a -"
				}
			}
			tokens.expect(t, "k", row.story, row.class, err)
		})
	}
}

func TestAWriteThatIsCancelledInFlightHasAnUnknownOutcome(t *testing.T) {
	forEveryWriter(t, "", func(t *testing.T, write writer) {
		ctx, bucket, _, tokens := tokenCluster(t, held, unusedRefusal)
		setWriteWait(bucket, waitFirst)
		cancelled, cancel := context.WithCancel(ctx)
		outcome := inBackground(func() error { return write(cancelled, bucket) })
		await(ctx, t, "a repeat was refused", func() bool { return len(tokens.attempts("k")) >= 3 })
		cancel()
		if err := <-outcome; !errors.Is(err, ErrUnknownOutcome) {
			t.Error(err)
		}
	})
}

func TestAnUnusableTokenRenewsTheRingAndLeavesTheNodeTrusted(t *testing.T) {
	forEveryWriter(t, "", func(t *testing.T, write writer) {
		ctx, bucket, _, tokens := tokenCluster(t)
		tokens.script("k", unusable, func(sent fakeWrite) error {
			if bucket.cluster.ring.Load().members[sent.node].liveness.isDoubted.Load() {
				t.Error("the node is doubted")
			}
			return nil
		})
		tokens.process.Store(7)
		must(t, write(ctx, bucket))
		if nodes := tokens.nodes("k"); nodes[0] != nodes[1] {
			t.Errorf("the write went to %v", nodes)
		}
		awaitProcess(ctx, t, bucket, 7)
	})
}

// awaitProcess gives up before the ring would be downloaded anyway.
func awaitProcess(ctx context.Context, t *testing.T, bucket *Bucket, process uint64) {
	ctx, cancel := context.WithTimeout(ctx, refreshInterval/2)
	defer cancel()
	await(ctx, t, "the ring is renewed", func() bool { return bucket.cluster.ring.Load().tokens.members["n1"].Process == process })
}

func numbersOf(token []byte) (numbers []uint64) {
	for number := range slices.Chunk(token, 8) {
		numbers = append(numbers, binary.BigEndian.Uint64(number))
	}
	return numbers
}

func TestAnotherRingHashBringsNewProcessesAndANewTime(t *testing.T) {
	forEveryWriter(t, "", func(t *testing.T, write writer) {
		ctx, bucket, _, tokens := tokenCluster(t)
		tokens.process.Store(7)
		tokens.timeMs.Store(9 * fakeTokenTimeMs)
		tokens.replyHash.Store(1)
		must(t, write(ctx, bucket))
		awaitProcess(ctx, t, bucket, 7)
		must(t, write(ctx, bucket))
		for index, wanted := range []string{"1 [1 2 3]", "9 [7 8 9]"} {
			numbers := numbersOf(tokens.attempts("k")[index].GetWriteToken())
			if fmt.Sprint(numbers[0]/fakeTokenTimeMs, numbers[2:]) != wanted {
				t.Errorf("token %d is %v", index, numbers)
			}
		}
	})
}

func TestAnUnsettledWriteKeepsItsTokenAlthoughTheRingOffersNoMore(t *testing.T) {
	ctx, bucket, _, tokens := tokenCluster(t)
	tokens.script("k", func(sent fakeWrite) error {
		tokens.timeMs.Store(0)
		bucket.cluster.suspectRing()
		for bucket.cluster.usesWriteTokens() && sleep(ctx, time.Millisecond) {
		}
		return broken(sent)
	}, spentNoQuorum, stored)
	tokens.expect(t, "k", "a! a -", nil, put(ctx, bucket))
}

func TestATokenNamesTheDecidersOfItsWrite(t *testing.T) {
	const global, local = rejoinpb.Quorum_QUORUM_GLOBAL, rejoinpb.Quorum_QUORUM_LOCAL
	owners := &rejoinpb.Owners{Nodes: strings.Fields("13 21 11 12"), ZoneNodes: strings.Fields("11 21 12 22 13 23")}
	told := &rejoinpb.RingResponse{Partitions: []*rejoinpb.Owners{owners}, TokenTimeMs: fakeTokenTimeMs}
	nodes, proxy := map[string]*node{}, &node{}
	for _, process := range []uint64{11, 12, 13, 21, 22, 23} {
		name := fmt.Sprint(process)
		told.Members = append(told.Members, &rejoinpb.Member{Node: name, Zone: name[:1], Process: process})
		if nodes[name] = proxy; process%10 == 1 {
			nodes[name] = &node{}
		}
	}
	perZone := func(replicas int, quorum rejoinpb.Quorum) description {
		return description{isPerZone: true, replicas: replicas, quorum: quorum}
	}
	ownToken := func(put *rejoinpb.PutRequest) { put.WriteToken = []byte("own") }
	for name, row := range map[string]struct {
		config   Config
		found    description
		option   WriteOption
		at       *node
		deciders string
	}{
		"three replicas":       {deciders: "[13 21 11]"},
		"four replicas":        {found: description{replicas: 4}, deciders: "[13 21 11]"},
		"two replicas":         {found: description{replicas: 2}},
		"turned off":           {config: Config{DisableWriteTokens: true}},
		"the caller's own":     {option: ownToken},
		"the write's w is 1":   {found: description{w: 2}, option: WithW(1)},
		"the bucket's w is 1":  {found: description{w: 1}},
		"the write's w is 2":   {found: description{w: 1}, option: WithW(2), deciders: "[13 21 11]"},
		"global":               {found: perZone(2, global), deciders: "[11 21 12]"},
		"one in each zone":     {found: perZone(1, global)},
		"local":                {found: perZone(3, local), at: nodes["21"], deciders: "[21 22 23]"},
		"local, two replicas":  {found: perZone(2, local), at: nodes["21"]},
		"local by the write":   {found: perZone(3, global), option: WithWriteQuorum(local), at: nodes["21"], deciders: "[21 22 23]"},
		"first primary":        {found: perZone(3, local), option: WithFirstPrimary(), at: nodes["21"], deciders: "[11 21 12]"},
		"proxy":                {found: perZone(3, local), at: proxy, deciders: "[11 12 13]"},
		"proxy, client's zone": {config: Config{Zone: "2"}, found: perZone(3, local), at: proxy, deciders: "[21 22 23]"},
	} {
		row.found.usesWriteTokens = true
		request := &rejoinpb.PutRequest{}
		if row.option != nil {
			row.option(request)
		}
		source := newTokenSource(told, nodes, row.config.Zone)
		source.receivedAt = source.receivedAt.Add(-fakeTokenTimeMs * time.Millisecond)
		bucket := &Bucket{name: "b", cluster: &cluster{config: row.config}}
		numbers := numbersOf(source.issue(bucket.tokenScope(row.found, request), row.at))
		if (numbers == nil) != (row.deciders == "") || numbers != nil && fmt.Sprint(numbers[0]/fakeTokenTimeMs, numbers[2:]) != "2 "+row.deciders {
			t.Errorf("%s: the token is %v", name, numbers)
		}
	}
}

func TestOnlyAnOperationWithoutATokenIsRetriedForBeingExact(t *testing.T) {
	for story, row := range map[string]struct {
		answers []answer
		class   error
	}{
		"a! - - -": {[]answer{unusable, broken, noQuorum, stored}, nil},
		"a!" + strings.Repeat(" a", attemptsMax-1): {[]answer{broken}, ErrUnknownOutcome},
	} {
		ctx, bucket, _, tokens := tokenCluster(t, row.answers...)
		tokens.isExact.Store(true)
		bucket.cluster.descriptions.forget("b")
		tokens.expect(t, "k", story, row.class, apply(ctx, bucket))
		for _, attempt := range tokens.attempts("k") {
			deadline, _ := attempt.ctx.Deadline()
			if isHalved := time.Until(deadline) < 45*time.Minute; isHalved != (len(attempt.GetWriteToken()) == 0) {
				t.Errorf("%s: an attempt with the token %x had until %v", story, attempt.GetWriteToken(), deadline)
			}
		}
	}
}

func TestALateBatchRepeatsOnlyItsUnansweredItemsThatHaveAToken(t *testing.T) {
	ctx, bucket, _, tokens := tokenCluster(t, held, stored)
	setWriteWait(bucket, time.Second)
	tokens.script("plain", tokens.heldUntil("moved", 3, stored))
	tokens.script("moved", held, spentNoQuorum, stored)
	tokens.script("refused", refusal)
	items := []Item{{Key: "k"}, {Key: "plain", Options: []WriteOption{WithW(1)}}, {Key: "moved"}, {Key: "refused"}, {Key: "quick"}}
	results := bucket.BatchPut(ctx, items)
	for index, story := range []string{"a! a", "-", "a! a b!", "a!", "a!"} {
		tokens.expect(t, items[index].Key, story, map[int]error{3: ErrRefused}[index], results[index].Err)
	}
}

func TestABrokenBatchRepeatsOnlyItsItemsThatHaveAToken(t *testing.T) {
	ctx, bucket, _, tokens := tokenCluster(t, broken, stored)
	tokens.script("plain", broken)
	results := bucket.BatchApply(ctx, []Item{{Key: "k"}, {Key: "plain", Options: []WriteOption{WithW(1)}}})
	tokens.expect(t, "k", "a! a", nil, results[0].Err)
	tokens.expect(t, "plain", "-", ErrUnknownOutcome, results[1].Err)
}

func TestOnlyTheItemWhoseTokenWasUnusableReturnsToItsNode(t *testing.T) {
	ctx, bucket, _, tokens := tokenCluster(t, unusable, stored)
	tokens.script("other", noQuorum, stored)
	results := bucket.BatchPut(ctx, []Item{{Key: "k"}, {Key: "other"}})
	tokens.expect(t, "k", "a! -", nil, results[0].Err)
	tokens.expect(t, "other", "a! b!", nil, results[1].Err)
	if same, next := tokens.nodes("k"), tokens.nodes("other"); same[0] != same[1] || next[0] == next[1] {
		t.Errorf("the items went to %v and %v", same, next)
	}
}

func TestOnlyTheRepeatOfALateWriteNeedsTheBudget(t *testing.T) {
	slow := func(fakeWrite) error {
		time.Sleep(10 * waitMin)
		return nil
	}
	ctx, bucket, _, tokens := tokenCluster(t, broken, slow)
	setWriteWait(bucket, waitMin)
	bucket.cluster.retries.owed = 2 * retryReserve * requestsPerRetry
	tokens.expect(t, "k", "a! a", nil, put(ctx, bucket))
}

func TestALargeWriteIsLateOnlyAfterMoreTime(t *testing.T) {
	ctx, bucket, _, tokens := tokenCluster(t, func(fakeWrite) error {
		time.Sleep(10 * waitMin)
		return nil
	})
	setWriteWait(bucket, waitMin)
	_, err := bucket.Put(ctx, "k", make([]byte, 4_000_000))
	tokens.expect(t, "k", "a!", nil, err)
}

func TestAQuietNodeIsProbedUnlessTheWritesOutcomeIsUnknown(t *testing.T) {
	for probes, first := range []answer{broken, noQuorum} {
		ctx, bucket, nodes, tokens := tokenCluster(t, first, stored)
		time.Sleep(signOfLife)
		bucket.cluster.waits.probes.learned = time.Minute
		must(t, put(ctx, bucket))
		if nodes[0].count("Check") != 1 || nodes[1].count("Check") != probes {
			t.Errorf("%s: %d and %d probes", tokens.story("k"), nodes[0].count("Check"), nodes[1].count("Check"))
		}
	}
}

func TestAClientWithOneAddressRepeatsThereAndProbesOnlyWithoutAToken(t *testing.T) {
	ctx, bucket, nodes, tokens := tokenCluster(t)
	bucket.cluster.close()
	address := nodes[0].Addr().String()
	client, err := Connect(ctx, Config{Nodes: []string{address}, Addresses: map[string]string{"n2": address, "n3": address}, Timeout: time.Hour})
	must(t, err)
	defer client.Close()
	bucket = client.Bucket("b")
	bucket.description(ctx)
	setWriteWait(bucket, time.Minute)
	for probes, w := range []uint32{2, 1} {
		time.Sleep(signOfLife)
		_, err = bucket.Put(ctx, "quiet", nil, WithW(w))
		if err != nil || nodes[0].count("Check") != probes {
			t.Errorf("a put with w = %d ended with %v after %d probes", w, err, nodes[0].count("Check"))
		}
	}
	tokens.script("k", held, stored)
	setWriteWait(bucket, waitFirst)
	tokens.expect(t, "k", "a! a", nil, put(ctx, bucket))
}

func TestANodeThatLeavesAnOutcomeUnknownIsProbedAtOnce(t *testing.T) {
	ctx, bucket, nodes, _ := tokenCluster(t, undecided, stored)
	must(t, put(ctx, bucket))
	// The client is idle, so a probe that was put off is never sent.
	await(ctx, t, "the node is probed", func() bool { return nodes[0].count("Check") > 0 })
}
