// The change feed of a bucket, a page at a time.

package rejoin

import (
	"context"
	"iter"
	"time"

	"rejoin/rejoinpb"
)

// The node cuts it to what the deadline allows.
const changesWaitMs = 30_000

// Feed says where a consumer starts. The zero Feed begins with the present content of the whole bucket.
type Feed struct {
	Cursor []byte
	// Slice is one of Slices equal parts of the bucket, counted from 0.
	Slice, Slices uint32
	// PageSize is the most changes of a page, up to 1,000, which is the default.
	PageSize uint32
	// Raw asks for the stored states of a type instead of their views.
	Raw bool
}

// ChangePage is a page of a change feed. Apply its fields in their order.
type ChangePage struct {
	// Resets are the partitions whose keys you mark as stale.
	Resets  []uint32
	Changes []Change
	// ResetsDone are the partitions whose keys you drop if they are still stale.
	ResetsDone []uint32
	// Cursor resumes the feed after this page.
	Cursor []byte
	// CaughtUp says that nothing is left that was stored when this page began.
	CaughtUp bool
}

// Change is the present state of one key, with what a get would return.
type Change struct {
	Key       string
	Partition uint32
	Deleted   bool
	Read
	// Failure says why the key's view or merge could not be made.
	Failure string
	// StaleAt, unless it is zero, is when to get the key again: a sibling behind its merged value expires.
	StaleAt time.Time
}

// Changes yields pages until an error; resume with the last cursor. Whoever applies them all ends with the bucket's
// content. Once the feed has caught up, a page waits for a change for a part of the client's timeout, and may be empty.
func (b *Bucket) Changes(ctx context.Context, from Feed) iter.Seq2[ChangePage, error] {
	return func(yield func(ChangePage, error) bool) {
		request := &rejoinpb.ChangesRequest{Bucket: b.name, Cursor: from.Cursor, Slice: from.Slice, Slices: from.Slices, Raw: from.Raw}
		if from.PageSize > 0 {
			request.PageSize = &from.PageSize
		}
		for {
			var reply *rejoinpb.ChangesResponse
			err := b.cluster.do(ctx, call{effect: reads}, func(ctx context.Context, n *node) (err error) {
				reply, err = n.kv.Changes(ctx, request)
				return err
			})
			if err != nil {
				yield(ChangePage{}, err)
				return
			}
			if !yield(changePageOf(reply), nil) {
				return
			}
			request.Cursor = reply.Cursor
			request.WaitMs = 0
			if reply.CaughtUp {
				request.WaitMs = changesWaitMs
			}
		}
	}
}

func changePageOf(reply *rejoinpb.ChangesResponse) ChangePage {
	page := ChangePage{Resets: reply.Resets, ResetsDone: reply.ResetsDone, Cursor: reply.Cursor, CaughtUp: reply.CaughtUp}
	for _, item := range reply.Changes {
		change := Change{Key: string(item.Key), Partition: item.Partition, Deleted: item.Deleted, Read: readOf(item), Failure: item.Error}
		if item.StaleAtMs != nil {
			change.StaleAt = time.UnixMilli(int64(*item.StaleAtMs))
		}
		page.Changes = append(page.Changes, change)
	}
	return page
}
