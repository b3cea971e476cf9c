// The keys of a bucket in byte order, with their values, fetched a page at a time.

package rejoin

import (
	"cmp"
	"context"
	"iter"
	"math"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// The nodes' default.
const scanPageSize = 100

// Range says what a scan returns. The zero Range is the whole bucket.
type Range struct {
	Prefix string
	// Start is the lower bound, inclusive, and End the upper one, exclusive, in either direction.
	Start, End string
	// Reverse goes from the greatest key to the least.
	Reverse bool
	// Limit is the most entries of the whole scan, unless it is 0.
	Limit uint32
	// PageSize is the most entries that one request fetches, up to 1,000; 100 by default.
	PageSize uint32
	// KeysOnly leaves out values and contexts.
	KeysOnly bool
	// AllowFailedViews yields a key whose view cannot be made with its Error, instead of failing with VIEW_FAILED.
	AllowFailedViews bool
}

// Entry is one item of a scan: a key, and what a get would return. A session does not remember its context.
type Entry struct {
	Key string
	Read
	// Error says why the key's view could not be made; Read is empty then. Only with AllowFailedViews.
	Error string
}

// Scan yields the keys of a range in byte order, and ends after an error. It is not a snapshot. A scan inside one
// collection reads only its replicas. The client's timeout applies to each page.
//
// It fails with NO_WHOLE_REPLICA if no owner with the whole of some partition answers; see [Bucket.ScanPartial].
func (b *Bucket) Scan(ctx context.Context, within Range, options ...GetOption) iter.Seq2[Entry, error] {
	return b.scan(ctx, within, options, nil)
}

// scan allows partial pages only if it can report them in isPartial.
func (b *Bucket) scan(ctx context.Context, within Range, options []GetOption, isPartial *bool) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		get := b.getRequest("", options)
		request := &rejoinpb.ScanRequest{
			Bucket: b.name, Prefix: []byte(within.Prefix), Start: []byte(within.Start), End: []byte(within.End),
			Descending: within.Reverse, KeysOnly: within.KeysOnly, Raw: get.Raw, R: get.R, Pr: get.Pr, Quorum: get.Quorum,
			AllowPartial: isPartial != nil, AllowFailedViews: within.AllowFailedViews,
		}
		left := cmp.Or(uint64(within.Limit), math.MaxUint64)
		for {
			pageSize := uint32(min(uint64(cmp.Or(within.PageSize, scanPageSize)), left))
			request.PageSize = &pageSize
			send := func(ctx context.Context, l *link) (*rejoinpb.ScanResponse, error) { return l.kv.Scan(ctx, request) }
			page, err := askNear(ctx, b, "Scan", cmp.Or(within.Prefix, within.Start), send)
			if err != nil {
				yield(Entry{}, err)
				return
			}
			b.cluster.onRingHash(page.RingHash)
			if page.IsPartial && isPartial != nil {
				*isPartial = true
			}
			for _, item := range page.Items {
				if left--; !yield(Entry{string(item.Key), readOf(item), item.Error}, nil) || left == 0 {
					return
				}
			}
			if request.PageToken = page.NextPageToken; len(request.PageToken) == 0 {
				return
			}
		}
	}
}
