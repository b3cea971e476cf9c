// Operations on the keys of a bucket that has a type.
//
// Invariant: an operation whose outcome is unknown is sent again only in an exact bucket. Elsewhere the next
// coordinator may not have its receipt, and would apply it a second time.

package rejoin

import (
	"context"
	"errors"
	"time"

	"rejoin/rejoinpb"
)

// Applied is the answer to an operation.
type Applied struct {
	// View includes the operation, and perhaps later ones. It is nil if the caller may not read, or asked for none.
	View []byte
	// Context is for a delete of what the view shows.
	Context CausalContext
	// IsReplayed says that the request id was known, so that nothing new was written.
	IsReplayed bool
	// Zones are those of the replicas that acknowledged.
	Zones []string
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

// Apply applies an operation in the format of the bucket's type, such as {"increment": 1}. It needs no context, and is
// never counted twice. Without [WithTTL] the key keeps its expiry.
func (b *Bucket) Apply(ctx context.Context, key string, operation []byte, options ...WriteOption) (Applied, error) {
	request, err := b.applyRequest(Item{key, operation, options})
	if err != nil {
		return Applied{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, b.cluster.config.Timeout)
	defer cancel()
	isExact := b.description(ctx).isExact
	var reply *rejoinpb.ApplyResponse
	send := func(ctx context.Context, n *node) (err error) {
		// Where a retry is safe, a node that hangs must leave time for it.
		if deadline, _ := ctx.Deadline(); isExact {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
			defer cancel()
		}
		reply, err = n.kv.Apply(ctx, request)
		return err
	}
	var unknown error
	for attempt := range attemptsMax {
		err := b.doNear(ctx, writes, key, send)
		if err == nil {
			if failed := checkZones(request.GetWriteZones(), reply.Zones); failed != nil {
				return Applied{}, &UnknownApplyError{request.RequestId, failed}
			}
			return b.onApplied(request, reply), nil
		}
		if !errors.Is(err, ErrUnknownOutcome) {
			if unknown == nil {
				return Applied{}, err
			}
			break // That this attempt stored nothing says nothing of an earlier one.
		}
		unknown = err
		// A remembered description may be that of an earlier bucket of this name.
		if !b.describe(ctx).isExact {
			break
		}
		sleep(ctx, doubled(backoffFirst, attempt, backoffMax))
	}
	return Applied{}, &UnknownApplyError{request.RequestId, unknown}
}

// BatchApply applies many operations, as [Bucket.BatchPut] stores values. The Value of an item is its operation. One
// whose outcome is unknown is not sent again, and fails with an [UnknownApplyError].
func (b *Bucket) BatchApply(ctx context.Context, items []Item) []Result[Applied] {
	operations := batch[*rejoinpb.ApplyRequest, *rejoinpb.BatchApplyResponse, Applied]{
		effect: writes,
		open: func(ctx context.Context, n *node) (stream[*rejoinpb.ApplyRequest, *rejoinpb.BatchApplyResponse], error) {
			return n.kv.BatchApply(ctx)
		},
		answer: func(request *rejoinpb.ApplyRequest, reply *rejoinpb.BatchApplyResponse) (Applied, bool) {
			if reply.GetResponse() == nil {
				return Applied{}, false
			}
			return b.onApplied(request, reply.GetResponse()), true
		},
	}
	requests, results := runWrites(ctx, b.cluster, operations, items, b.applyRequest)
	for index, result := range results {
		if errors.Is(result.Err, ErrUnknownOutcome) {
			results[index].Err = &UnknownApplyError{requests[index].RequestId, result.Err}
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
	return Applied{View: reply.GetView().GetValue(), Context: reply.Context, IsReplayed: reply.Replayed, Zones: reply.Zones}
}
