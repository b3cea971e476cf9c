// Scans and listings that go on although a partition has no whole replica or no quorum.
//
// Invariant: IsPartial covers every page that was fetched, empty ones included.

package rejoin

import (
	"context"
	"iter"
)

// Listing is a scan or a key listing whose result may be partial. It is for one goroutine.
type Listing[T any] struct {
	items     iter.Seq2[T, error]
	isPartial bool
}

// All yields the items from the beginning, and ends after an error.
func (l *Listing[T]) All() iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		l.isPartial = false
		l.items(yield)
	}
}

// IsPartial says whether keys may be missing from the latest loop over [Listing.All], or be stale.
func (l *Listing[T]) IsPartial() bool {
	return l.isPartial
}

// ScanPartial is [Bucket.Scan], but returns what can be found if a partition has no whole replica or no quorum.
func (b *Bucket) ScanPartial(ctx context.Context, within Range, options ...GetOption) *Listing[Entry] {
	listing := &Listing[Entry]{}
	listing.items = b.scan(ctx, within, options, &listing.isPartial)
	return listing
}

// KeysPartial is [Bucket.Keys], but returns what can be found if a partition has no whole replica or no quorum.
func (b *Bucket) KeysPartial(ctx context.Context, prefix string, options ...KeysOption) *Listing[string] {
	listing := &Listing[string]{}
	listing.items = b.keys(ctx, prefix, options, &listing.isPartial)
	return listing
}
