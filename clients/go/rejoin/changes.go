// The change feed of a bucket, a page at a time.
//
// Invariant: the feed of a collection delivers only pages that the node has limited to it.

package rejoin

import (
	"context"
	"iter"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// The node cuts it to what the deadline allows.
const changesWaitMs = 30_000

// Added to the timeout of a collection's page: a full wait, and time for thousands that begin or renew together.
const collectionExtraTime = changesWaitMs*time.Millisecond + 15*time.Second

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
	// StaleAt, unless it is zero, is when to get the key again: one of its siblings, merged or not, expires.
	StaleAt time.Time
}

// Changes yields pages until an error; resume with the last cursor. Whoever applies them all ends with the bucket's
// content. Once the feed has caught up, a page waits for a change for a part of the client's timeout, and may be empty.
func (b *Bucket) Changes(ctx context.Context, from Feed) iter.Seq2[ChangePage, error] {
	return b.changes(ctx, nil, from)
}

// CollectionChanges is like [Bucket.Changes] for one collection. Its name has no separator and is not empty, and the
// feed has no slices. A page waits for up to 30 s, and has 45 s on top of the client's timeout. Cancel ctx to stop.
func (b *Bucket) CollectionChanges(ctx context.Context, collection string, from Feed) iter.Seq2[ChangePage, error] {
	if collection == "" {
		return func(yield func(ChangePage, error) bool) {
			yield(ChangePage{}, refused("BAD_COLLECTION", "the collection's name is empty"))
		}
	}
	return b.changes(ctx, []byte(collection), from)
}

func (b *Bucket) changes(ctx context.Context, collection []byte, from Feed) iter.Seq2[ChangePage, error] {
	return func(yield func(ChangePage, error) bool) {
		request := &rejoinpb.ChangesRequest{
			Bucket: b.name, Collection: collection, Cursor: from.Cursor, Slice: from.Slice, Slices: from.Slices, Raw: from.Raw,
		}
		if from.PageSize > 0 {
			request.PageSize = &from.PageSize
		}
		for {
			reply, err := b.readChanges(ctx, request)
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

func (b *Bucket) readChanges(ctx context.Context, request *rejoinpb.ChangesRequest) (*rejoinpb.ChangesResponse, error) {
	poll := call{effect: reads, isLongPoll: true}
	var extra time.Duration
	if request.Collection != nil {
		extra = collectionExtraTime
		poll.timeout = b.cluster.config.Timeout + extra
		poll.route = route{bucket: b.name, key: string(request.Collection)}
	}
	reply, err := ask(ctx, b.cluster, poll, func(ctx context.Context, l *link) (*rejoinpb.ChangesResponse, error) {
		// A node waits for most of the time that it is given. The next one needs some too, if this one fails meanwhile.
		deadline, _ := ctx.Deadline()
		left := time.Until(deadline)
		if left > extra {
			left += extra
		}
		ctx, cancel := context.WithTimeout(ctx, left/2)
		defer cancel()
		leased, err := l.node.leaseForFeed()
		if err != nil {
			return nil, err
		}
		defer leased.requests.Add(-1)
		if failed := l.node.connect(ctx, leased.ClientConn, connectWait); failed != nil {
			return nil, failed
		}
		return rejoinpb.NewKvClient(leased).Changes(ctx, request)
	})
	return reply, err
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
