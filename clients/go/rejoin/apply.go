// Operations on the keys of a bucket that has a type.
//
// Invariant: an operation without a token whose outcome is unknown is sent again only in an exact bucket. Elsewhere the
// next coordinator may not have its receipt, and would apply it a second time.

package rejoin

import (
	"context"
	"errors"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// Applied is the answer to an operation.
type Applied struct {
	// View is the one right after the operation. It is nil if the caller may not read, or asked for none.
	View []byte
	// Context is for a delete of what the view shows, or for a condition.
	Context CausalContext
	// IsReplayed says that the request id was known, so that nothing new was written.
	IsReplayed bool
	// Zones are those of the replicas that acknowledged.
	Zones []string
	// Changed says whether the operation changed the view or created the key. It is nil without a view, and with
	// IsViewLater.
	Changed *bool
	// IsViewLater says that the view may include later operations: a replay's first answer is forgotten.
	IsViewLater bool
	// Warnings are for people, as those of a put.
	Warnings []string
	// Siblings is how many a get returns after a save that leaves a field undecided, and otherwise 0.
	Siblings int
}

// UnknownApplyError is an operation whose outcome is unknown. It wraps an [Error] of the class [ErrUnknownOutcome].
type UnknownApplyError struct {
	// RequestID is for [WithRequestID]. Another attempt with it counts once in an exact bucket, and elsewhere only if
	// the coordinator still has the receipt of the first.
	RequestID []byte
	cause     error
}

func (e *UnknownApplyError) Error() string {
	return e.cause.Error()
}

// Unwrap returns the [Error].
func (e *UnknownApplyError) Unwrap() error {
	return e.cause
}

// Apply applies an operation in the format of the bucket's type, such as {"increment": 1}. It ignores a causal context
// unless a save or [WithCondition] needs one. Without [WithTTL] the key keeps its expiry.
func (b *Bucket) Apply(ctx context.Context, key string, operation []byte, options ...WriteOption) (Applied, error) {
	request, err := b.applyRequest(Item{key, operation, options})
	if err != nil {
		return Applied{}, err
	}
	reply, err := b.apply(ctx, request)
	if err != nil {
		return Applied{}, err
	}
	return b.onApplied(request, reply), nil
}

func (b *Bucket) apply(ctx context.Context, request *rejoinpb.ApplyRequest) (*rejoinpb.ApplyResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, b.cluster.config.Timeout)
	defer cancel()
	isExact := b.description(ctx).isExact
	operation := write[*rejoinpb.ApplyRequest, *rejoinpb.ApplyResponse]{method: "Apply", request: request}
	operation.send = func(ctx context.Context, l *link, request *rejoinpb.ApplyRequest) (*rejoinpb.ApplyResponse, error) {
		// Where a retry is safe, a node that hangs must leave time for it.
		if deadline, _ := ctx.Deadline(); isExact && len(request.WriteToken) == 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
			defer cancel()
		}
		return l.kv.Apply(ctx, request)
	}
	var unknown error
	for attempt := range attemptsMax {
		reply, hadToken, err := operation.run(ctx, b)
		if err == nil {
			return reply, nil
		}
		if !errors.Is(err, ErrUnknownOutcome) {
			if unknown == nil {
				return nil, err
			}
			break // That this attempt stored nothing says nothing of an earlier one.
		}
		unknown, operation.isPlain = err, true
		// A remembered description may be that of an earlier bucket of this name.
		if hadToken || !b.describe(ctx).isExact {
			break
		}
		sleep(ctx, doubled(backoffFirst, attempt, backoffMax))
	}
	return nil, unknownApply(request, unknown)
}

func unknownApply(request *rejoinpb.ApplyRequest, cause error) error {
	automaticIDs.doubt(request.RequestId)
	return &UnknownApplyError{request.RequestId, cause}
}

// BatchApply applies many operations, as [Bucket.BatchPut] stores values. The Value of an item is its operation. One
// whose outcome stays unknown fails with an [UnknownApplyError].
func (b *Bucket) BatchApply(ctx context.Context, items []Item) []Result[Applied] {
	operations := batch[*rejoinpb.ApplyRequest, *rejoinpb.BatchApplyResponse, Applied]{
		call: call{effect: writes, kind: kind{b.name, "BatchApply"}},
		open: func(ctx context.Context, l *link) (stream[*rejoinpb.ApplyRequest, *rejoinpb.BatchApplyResponse], error) {
			return l.kv.BatchApply(ctx)
		},
		isAnswer: func(reply *rejoinpb.BatchApplyResponse) bool { return reply.GetResponse() != nil },
		answer: func(request *rejoinpb.ApplyRequest, reply *rejoinpb.BatchApplyResponse) Applied {
			return b.onApplied(request, reply.GetResponse())
		},
	}
	requests, results := runWrites(ctx, b, operations, items, b.applyRequest)
	for index, result := range results {
		if errors.Is(result.Err, ErrUnknownOutcome) {
			results[index].Err = unknownApply(requests[index], result.Err)
		}
	}
	return results
}

func (b *Bucket) onApplied(request *rejoinpb.ApplyRequest, reply *rejoinpb.ApplyResponse) Applied {
	if request.OmitValue {
		b.cluster.onRingHash(reply.RingHash)
	} else {
		b.onReply(string(request.Key), reply)
	}
	if reply.View != nil {
		b.keep(string(request.Key), reply.Context, reply.View.Value)
	}
	return Applied{
		View:        reply.GetView().GetValue(),
		Context:     reply.Context,
		IsReplayed:  reply.Replayed,
		Zones:       reply.Zones,
		Changed:     reply.Changed,
		IsViewLater: reply.ViewIsLater,
		Warnings:    reply.Warnings,
		Siblings:    int(reply.Siblings),
	}
}
