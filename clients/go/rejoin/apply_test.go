// Results, conditions and request ids of writes, against the cluster that `cluster.py --tls` has started.

package rejoin

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func newTypedBucket(t *testing.T, name string) (context.Context, *Client, *Bucket) {
	return newBucket(t, &rejoinpb.Properties{Type: name, W: proto.Uint32(3)})
}

// expect returns a check of a call's printed result, or of its error's reason.
func expect(t *testing.T, wanted string) func(any, error) {
	return func(result any, err error) {
		t.Helper()
		if err != nil {
			result = Reason(err)
		}
		if fmt.Sprint(result) != wanted {
			t.Errorf("got %v (%v), not %s", result, err, wanted)
		}
	}
}

func TestAnOperationSaysWhetherItsViewChangedOrIsLater(t *testing.T) {
	ctx, client, bucket := newTypedBucket(t, "set")
	add := func(member string, options ...WriteOption) (string, error) {
		applied, err := client.Set(bucket.name).ApplyDetailed(ctx, "k", object{"add": []string{member}}, options...)
		summary := fmt.Sprint(applied.View)
		if applied.Changed != nil {
			summary += fmt.Sprint(" changed=", *applied.Changed)
		}
		if applied.IsViewLater {
			summary += " later"
		}
		return summary, err
	}
	shown, unseen := WithRequestID([]byte("shown")), WithRequestID([]byte("unseen"))
	expect(t, "[a] changed=true")(add("a", shown))
	expect(t, "[a] changed=false")(add("a"))
	expect(t, "[]")(add("b", unseen, WithOmitValue()))
	expect(t, "[a b c] changed=true")(add("c"))
	expect(t, "[a] changed=true")(add("a", shown))
	expect(t, "[a b c] later")(add("b", unseen))
}

func TestAnOperationChecksAConditionAndRefusesAContextAlone(t *testing.T) {
	ctx, client, bucket := newTypedBucket(t, "counter")
	counts, fails := client.Counter(bucket.name), expect(t, "CONDITION_FAILED")
	ifAbsent := WithCondition(rejoinpb.Condition_CONDITION_IF_ABSENT)
	ifContext := WithCondition(rejoinpb.Condition_CONDITION_IF_CONTEXT)
	fails(counts.Increment(ctx, "k", 1, WithCondition(rejoinpb.Condition_CONDITION_IF_PRESENT)))
	first, err := counts.ApplyDetailed(ctx, "k", object{"increment": 1}, ifAbsent)
	must(t, err)
	fails(counts.Increment(ctx, "k", 1, ifAbsent))
	seen := WithCausalContext(first.Context)
	batch := []Item{{"k", []byte(`{"increment":1}`), []WriteOption{ifContext, seen}}}
	must(t, bucket.BatchApply(ctx, batch)[0].Err)
	fails(nil, bucket.BatchApply(ctx, batch)[0].Err)
	expect(t, "BAD_CONDITION")(counts.Increment(ctx, "k", 1, seen))
	expect(t, "3")(counts.Increment(ctx, "k", 1))

	mine := Counter{Handle[int64]{client.Session().Bucket(bucket.name)}}
	expect(t, "3")(mine.Get(ctx, "k"))
	expect(t, "4")(mine.Increment(ctx, "k", 1, ifContext))
	expect(t, "5")(counts.Increment(ctx, "k", 1))
	fails(mine.Reset(ctx, "k", ifContext))
}

func TestADeleteReportsItsSurvivors(t *testing.T) {
	ctx, client, bucket := newTypedBucket(t, "counter")
	seen, err := bucket.Apply(ctx, "k", []byte(`{"increment":100}`))
	must(t, err)
	expect(t, "101")(client.Counter(bucket.name).Increment(ctx, "k", 1))
	first, err := bucket.Delete(ctx, "k", WithCausalContext(seen.Context))
	expect(t, "0")(first.Survivors, err)
	expect(t, "1")(client.Counter(bucket.name).Increment(ctx, "k", 1))
	late, err := bucket.Delete(ctx, "k", WithCausalContext(seen.Context))
	expect(t, "[1 1]")([]int{late.Survivors, len(late.Warnings)}, err)
	blind, err := bucket.Delete(ctx, "k")
	expect(t, "0")(blind.Survivors, err)
}

func TestAPutWithAnIDIsStoredOnce(t *testing.T) {
	ctx, _, bucket := newBucket(t, &rejoinpb.Properties{RequestIds: "per-caller"})
	id := WithRequestID([]byte("one"))
	for _, isReplayed := range []string{"false", "true"} {
		written, err := bucket.Put(ctx, "k", []byte("v"), id)
		expect(t, isReplayed)(written.IsReplayed, err)
	}
	batched := bucket.BatchPut(ctx, []Item{{"k", []byte("v"), []WriteOption{id}}})[0]
	expect(t, "true")(batched.Answer.IsReplayed, batched.Err)
	expect(t, "REQUEST_ID_REUSED")(bucket.Put(ctx, "k", []byte("other"), id))
}

func TestAnIncrementThatIsRepeatedNeedlesslyCountsOnce(t *testing.T) {
	const increments = 40
	ctx, client, bucket := newBucket(t, &rejoinpb.Properties{Type: "counter", WriteTokens: proto.Bool(true)})
	operation := []byte(`{"increment":1}`)
	for number := range increments {
		setWriteWait(bucket, 200*time.Microsecond)
		var applied Result[Applied]
		if number%2 == 0 {
			applied.Answer, applied.Err = bucket.Apply(ctx, "k", operation)
		} else {
			applied = bucket.BatchApply(ctx, []Item{{Key: "k", Value: operation}})[0]
		}
		expect(t, fmt.Sprint(number+1, false))(fmt.Sprintf("%s %t", applied.Answer.View, applied.Answer.IsReplayed), applied.Err)
	}
	expect(t, fmt.Sprint(increments))(client.Counter(bucket.name).Get(ctx, "k", WithR(3)))
	if spendAll(&client.cluster.retries) == retryReserve {
		t.Error("no increment was repeated")
	}
}

func TestAHandleSendsTheBytesOfEarlierReleases(t *testing.T) {
	ctx, client, bucket := newTypedBucket(t, "set")
	id := WithRequestID([]byte("one"))
	_, err := client.Set(bucket.name).Add(ctx, "k", object{"z": 1.0, "b": nil, "a": "é<"}, id)
	must(t, err)
	retry, err := bucket.Apply(ctx, "k", []byte(`{"add":[{"a":"é\u003c","b":null,"z":1}]}`), id)
	expect(t, "true")(retry.IsReplayed, err)
}

func TestResetAndClearEmptyAKey(t *testing.T) {
	ctx, client, bucket := newTypedBucket(t, "counter")
	expect(t, "5")(client.Counter(bucket.name).Increment(ctx, "k", 5))
	expect(t, "0")(client.Counter(bucket.name).Reset(ctx, "k"))
	ctx, client, bucket = newTypedBucket(t, "set")
	expect(t, "[a]")(client.Set(bucket.name).Add(ctx, "k", "a"))
	expect(t, "[]")(client.Set(bucket.name).Clear(ctx, "k"))
	ctx, client, bucket = newTypedBucket(t, "cart")
	expect(t, "{map[a:2]}")(client.Cart(bucket.name).Add(ctx, "k", "a", 2))
	expect(t, "{map[]}")(client.Cart(bucket.name).Clear(ctx, "k"))
	for _, name := range []string{"map", "lww-map"} {
		ctx, client, bucket = newTypedBucket(t, name)
		expect(t, "map[a:2]")(client.Map(bucket.name).Set(ctx, "k", "a", 2))
		expect(t, "map[]")(client.Map(bucket.name).Clear(ctx, "k"))
	}
}

func TestAnOperationReturnsItsWarnings(t *testing.T) {
	ctx, _, bucket := newBucket(t, &rejoinpb.Properties{Type: "max", ValueBytesWarn: proto.Uint64(40)})
	applied, err := bucket.Apply(ctx, "k", []byte(`{"offer":"1"}`))
	expect(t, "0")(len(applied.Warnings), err)
	applied, err = bucket.Apply(ctx, "k", []byte(`{"offer":"99999999999999999999999999999999999999999999999999"}`))
	expect(t, "1")(len(applied.Warnings), err)
}
