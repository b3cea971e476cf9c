// Read-modify-write: a get, the caller's function, and a put on the condition that nothing came between.
//
// Invariant: an update puts without its condition only if its caller has allowed that.

package rejoin

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	// Conditional puts before the condition may be dropped, so that a slow machine is not taken for endless contention.
	updateConditionalPutsMin = 32
	// The longest pause after the first conflict. It doubles up to a short maximum, because a writer that rarely tries
	// is starved by those that have just succeeded and do not pause.
	updatePauseFirst = 4 * time.Millisecond
	updatePauseMax   = 100 * time.Millisecond
)

// UpdateOptions are the options of [Bucket.UpdateWith].
type UpdateOptions struct {
	// Timeout is how long conflicts are retried; by default the client's.
	Timeout time.Duration
	// AllowUnconditional lets the update put without a condition after that time and at least 32 conflicts, instead
	// of failing. That may leave a sibling, or lose a concurrent update. The result then has IsUnconditional set.
	AllowUnconditional bool
	// Strict overrides AllowUnconditional. An update with neither is strict too.
	Strict bool
	// RequireFirstPrimary is as [WithFirstPrimary].
	RequireFirstPrimary bool
	// Quorum applies to the get and the put, as [WithReadQuorum] and [WithWriteQuorum] do.
	Quorum rejoinpb.Quorum
	// WriteZones is as [WithWriteZones], unless it is 0.
	WriteZones uint32
}

// A ChangeFunc returns the new value of a key. value is nil if the key has none. A result of nil is refused: an empty
// value is []byte{}.
type ChangeFunc func(value []byte) ([]byte, error)

// A MergeFunc turns siblings into one value. A result of nil is refused.
type MergeFunc func(siblings [][]byte) ([]byte, error)

// Update gets the key, and puts what change makes of its value.
//
// Siblings go through merge first. If merge is nil they are an [ErrSiblings]; a bucket with a resolver needs none. If
// another write comes between, the update starts again, so both functions may be called several times. Their errors
// end the update and are returned. The new value keeps the content type and metadata of the first value read, and
// expires when the last of the values read would have.
//
// If the conflicts last until the client's timeout, it is refused with CONDITION_FAILED and has stored nothing.
// A bucket that has a type is refused with BUCKET_IS_TYPED: use [Bucket.Apply].
func (b *Bucket) Update(ctx context.Context, key string, change ChangeFunc, merge MergeFunc) (Written, error) {
	return b.UpdateWith(ctx, key, change, merge, UpdateOptions{})
}

// UpdateWith is [Bucket.Update] with options.
func (b *Bucket) UpdateWith(ctx context.Context, key string, change ChangeFunc, merge MergeFunc, options UpdateOptions) (Written, error) {
	if change == nil {
		return Written{}, &Error{Class: ErrRefused, Message: "an update needs a change function"}
	}
	timeout := cmp.Or(options.Timeout, b.cluster.config.Timeout)
	if end, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(end)/4*3) // The last round must end before ctx does.
	}
	deadline := time.Now().Add(timeout)
	isStrict := options.Strict || !options.AllowUnconditional
	for conflicts := 0; ; conflicts++ {
		isLast := !isStrict && conflicts >= updateConditionalPutsMin && time.Now().After(deadline)
		reply, err := b.get(ctx, key, []GetOption{WithReadQuorum(options.Quorum)})
		if err != nil {
			return Written{}, err
		}
		if reply.IsView || b.isTyped(ctx) {
			return Written{}, b.typedRefusal()
		}
		read := readOf(reply)
		base := newBase(reply.Context, documentsOf(reply)...)
		value, err := changed(read, change, merge)
		if err != nil {
			return Written{}, err
		}
		put := []WriteOption{WithCausalContext(read.Context), WithWriteQuorum(options.Quorum)}
		if options.WriteZones > 0 {
			put = append(put, WithWriteZones(options.WriteZones))
		}
		if options.RequireFirstPrimary {
			put = append(put, WithFirstPrimary())
		}
		if !isLast {
			put = append(put, WithCondition(rejoinpb.Condition_CONDITION_IF_CONTEXT))
		}
		request, err := b.putRequest(Item{key, value, put})
		if err != nil {
			return Written{}, err
		}
		written, err := b.putOrSave(ctx, request, base, withAttributesOf(reply.Values))
		// The rule of a bucket that merges edits would refuse the same change again.
		isConflict := Reason(err) == "CONDITION_FAILED" || Reason(err) == "WRITE_CONFLICT" && !b.description(ctx).mergesEdits
		if isLast || !isConflict || isStrict && time.Now().After(deadline) {
			written.IsUnconditional = isLast && err == nil
			return written, err
		}
		sleep(ctx, min(rand.N(min(updatePauseFirst<<min(conflicts, 16), updatePauseMax)), time.Until(deadline)))
	}
}

func changed(read Read, change ChangeFunc, merge MergeFunc) ([]byte, error) {
	value, err := read.Value()
	if len(read.Values) > 1 && merge != nil {
		var siblings [][]byte
		for _, sibling := range read.Values {
			siblings = append(siblings, sibling.Data)
		}
		value, err = notNil(merge(siblings))
	}
	if err != nil {
		return nil, err
	}
	return notNil(change(value))
}

// notNil refuses nil, which means "no value" to the functions of an update and would be stored as an empty one.
func notNil(value []byte, err error) ([]byte, error) {
	if value == nil && err == nil {
		return nil, &Error{Class: ErrRefused, Message: "a function of the update returned nil; return []byte{} for an empty value"}
	}
	return value, err
}
