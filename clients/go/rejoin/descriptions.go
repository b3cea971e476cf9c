// What a client remembers of each bucket's description: how its keys are placed, its quorum, and whether it has a type.
//
// A description gets stale when its bucket moves to per-zone replicas, or is removed and created again.
//
// Invariant: a missing or stale description never fails a request. It is only forwarded, or sent without a write token.

package rejoin

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	descriptionsMax = 256
	// How long requests may be misrouted after the placement of a bucket has changed.
	descriptionLifetime = time.Minute
	// How long a client does without a new description after no node gave one in time, so that not every request waits.
	descriptionRetryAfter = 5 * time.Second
)

// The zero description stands for a bucket that could not be described.
type description struct {
	separator        string
	isTyped, isExact bool
	isPerZone        bool
	isKnown          bool
	mergesEdits      bool
	layout           layout
	usesWriteTokens  bool
	// In the cluster, or in each zone.
	replicas int
	w        uint32
	quorum   rejoinpb.Quorum
	until    time.Time
}

func (d description) mayMergeEdits() bool {
	return d.mergesEdits || !d.isKnown
}

// placedAs returns the part of a key by which the ring places it.
func (d description) placedAs(key string) string {
	if d.separator != "" {
		key, _, _ = strings.Cut(key, d.separator)
	}
	return key
}

func (b *Bucket) routeOf(found description, key string) route {
	return route{b.name, found.placedAs(key), found.isPerZone}
}

type descriptions struct {
	mutex sync.Mutex // Guards the field below.
	known map[string]description
}

func (d *descriptions) recall(bucket string) description {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	return d.known[bucket]
}

func (d *descriptions) remember(bucket string, found description) {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	if d.known == nil || len(d.known) >= descriptionsMax {
		d.known = map[string]description{}
	}
	d.known[bucket] = found
}

func (d *descriptions) forget(bucket string) {
	d.remember(bucket, description{})
}

func (d *descriptions) forgetAll() {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	clear(d.known)
}

// onView records that a get returned a view. A description without a type is then one of an earlier bucket.
func (d *descriptions) onView(bucket string) {
	if found := d.recall(bucket); !found.isTyped {
		d.forget(bucket)
	}
}

// description returns the remembered description, or else a new one.
func (b *Bucket) description(ctx context.Context) description {
	if found := b.cluster.descriptions.recall(b.name); time.Now().Before(found.until) {
		return found
	}
	return b.describe(ctx)
}

// describe asks a node, and leaves most of the time to the request that waits for it.
func (b *Bucket) describe(ctx context.Context) description {
	left := b.cluster.config.Timeout
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	reply, err := b.askDescription(ctx, left/4)
	properties := reply.GetBucket().GetProperties()
	if errors.Is(err, ErrUnavailable) && ctx.Err() == nil {
		old := b.cluster.descriptions.recall(b.name)
		old.until = time.Now().Add(descriptionRetryAfter)
		b.cluster.descriptions.remember(b.name, old)
	}
	// Another refusal is remembered, so that a caller who may not describe does not ask again with every request.
	if errors.Is(err, ErrUnavailable) || Reason(err) == "NO_SUCH_BUCKET" {
		return description{}
	}
	found := description{
		separator:       properties.GetCollectionSeparator(),
		isTyped:         properties.GetType() != "",
		isExact:         properties.GetExact(),
		isPerZone:       properties.GetReplicasPerZone() > 0,
		isKnown:         err == nil,
		mergesEdits:     properties.GetEdits(),
		layout:          parseLayout(reply.GetBucket().GetLayout()),
		usesWriteTokens: reply.GetBucket().GetUsesWriteTokens(),
		replicas:        int(cmp.Or(properties.GetReplicasPerZone(), properties.GetN())),
		w:               properties.GetW(),
		quorum:          properties.GetQuorum(),
		until:           time.Now().Add(descriptionLifetime),
	}
	b.cluster.descriptions.remember(b.name, found)
	return found
}

func (b *Bucket) askDescription(ctx context.Context, timeout time.Duration) (*rejoinpb.DescribeBucketResponse, error) {
	describing := call{effect: reads, kind: kind{b.name, "Describe"}, timeout: timeout}
	return ask(ctx, b.cluster, describing, func(ctx context.Context, l *link) (*rejoinpb.DescribeBucketResponse, error) {
		return l.buckets.Describe(ctx, &rejoinpb.DescribeBucketRequest{Bucket: b.name})
	})
}

// isTyped asks again before it says yes: the remembered description may be that of an earlier bucket of this name.
func (b *Bucket) isTyped(ctx context.Context) bool {
	return b.description(ctx).isTyped && b.describe(ctx).isTyped
}

func (b *Bucket) typedRefusal() *Error {
	message := "the bucket " + b.name + " has a type, and a view cannot be put back; change its keys with Apply"
	return refused("BUCKET_IS_TYPED", message)
}
