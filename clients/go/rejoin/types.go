// Handles to buckets of the shipped data types: they write each type's operations, and read its view.
//
// Invariant: a handle never computes a state. An operation that was applied never fails because of its view.

package rejoin

import (
	"context"
	"fmt"
	"log/slog"
)

// Handle is a bucket whose operations are JSON, and whose view is the JSON of a V. A number in an any is a
// [encoding/json.Number]. A change returns the view right after it, or the zero V if the caller may write but not read.
type Handle[V any] struct {
	// Bucket is for deletes, scans and raw gets.
	Bucket *Bucket
}

// ReadView is a [Read] with the view that a [Handle] has decoded.
type ReadView[V any] struct {
	Read
	View V
}

// AppliedView is an [Applied] with the view that a [Handle] has decoded.
type AppliedView[V any] struct {
	Applied
	View V
}

// Get returns the view of a key; that of a missing key is the zero V. It is refused with NO_VIEW if the key has no
// such view.
func (h Handle[V]) Get(ctx context.Context, key string, options ...GetOption) (V, error) {
	read, err := h.GetDetailed(ctx, key, options...)
	return read.View, err
}

// GetDetailed is [Handle.Get] with the rest of the answer: IsUnconfirmed, and the context for a condition.
func (h Handle[V]) GetDetailed(ctx context.Context, key string, options ...GetOption) (ReadView[V], error) {
	var none ReadView[V]
	reply, err := h.Bucket.get(ctx, key, options)
	if err != nil {
		return none, err
	}
	if len(reply.Values) == 0 {
		return ReadView[V]{Read: readOf(reply)}, nil
	}
	cause := "it has no type, or its plugin is not running"
	if reply.IsView {
		if view, ok := decodeView[V](reply.Values[0].Value); ok {
			return ReadView[V]{readOf(reply), view}, nil
		}
		cause = "it has another type"
	}
	message := fmt.Sprintf("the bucket %s did not return the expected view: %s", h.Bucket.name, cause)
	return none, refused("NO_VIEW", message)
}

// Apply applies any operation of the type, such as several changes of a map at once.
func (h Handle[V]) Apply(ctx context.Context, key string, operation any, options ...WriteOption) (V, error) {
	applied, err := h.ApplyDetailed(ctx, key, operation, options...)
	for _, warning := range applied.Warnings {
		slog.WarnContext(ctx, "rejoin: "+warning, "bucket", h.Bucket.name)
	}
	return applied.View, err
}

// ApplyDetailed is [Handle.Apply] with the rest of the answer: Changed, IsViewLater, and the context for a condition.
func (h Handle[V]) ApplyDetailed(ctx context.Context, key string, operation any, options ...WriteOption) (AppliedView[V], error) {
	// Nodes recognise a retry by these bytes. Marshal sorts the keys of a map, so every process makes the same ones.
	encoded, err := encodeJSON(operation)
	if err != nil {
		return AppliedView[V]{}, refused("BAD_VALUE", "the operation has no form in JSON: "+err.Error())
	}
	applied, err := h.Bucket.Apply(ctx, key, encoded, options...)
	view, _ := decodeView[V](applied.View)
	return AppliedView[V]{applied, view}, err
}

// query returns the type's answer; that for a missing key is the zero A.
func query[A any](ctx context.Context, bucket *Bucket, key string, question object, options []GetOption) (A, error) {
	var none A
	encoded, err := encodeJSON(question)
	if err != nil {
		return none, refused("BAD_VALUE", "the query has no form in JSON: "+err.Error())
	}
	read, err := bucket.Query(ctx, key, encoded, options...)
	if err != nil || len(read.Values) == 0 {
		return none, err
	}
	if answer, ok := decodeView[A](read.Values[0].Data); ok {
		return answer, nil
	}
	return none, refused("NO_VIEW", fmt.Sprintf("the bucket %s has another type", bucket.name))
}

func decodeView[V any](data []byte) (V, bool) {
	view, err := decodeDocument[V](data)
	return view, err == nil
}

type object = map[string]any

// Counter is a bucket of the type counter.
type Counter struct{ Handle[int64] }

// Counter returns a handle to a bucket of the type counter.
func (c *Client) Counter(bucket string) Counter {
	return Counter{Handle[int64]{c.Bucket(bucket)}}
}

// Increment adds an amount, which may be negative.
func (c Counter) Increment(ctx context.Context, key string, by int64, options ...WriteOption) (int64, error) {
	return c.Apply(ctx, key, object{"increment": by}, options...)
}

// Reset takes back the increments that the coordinator has seen. Concurrent ones still count.
func (c Counter) Reset(ctx context.Context, key string, options ...WriteOption) (int64, error) {
	return c.Apply(ctx, key, object{"reset": true}, options...)
}

// Set is a bucket of the type set. Its view has the members in order.
type Set struct{ Handle[[]any] }

// Set returns a handle to a bucket of the type set.
func (c *Client) Set(bucket string) Set {
	return Set{Handle[[]any]{c.Bucket(bucket)}}
}

// Contains reports whether the set has a member. The set is not downloaded.
func (s Set) Contains(ctx context.Context, key string, member any, options ...GetOption) (bool, error) {
	answer, err := query[struct{ Contains [1]bool }](ctx, s.Bucket, key, object{"contains": []any{member}}, options)
	return answer.Contains[0], err
}

// Size returns the number of members.
func (s Set) Size(ctx context.Context, key string, options ...GetOption) (int, error) {
	answer, err := query[struct{ Size int }](ctx, s.Bucket, key, object{"size": true}, options)
	return answer.Size, err
}

// Add adds a member.
func (s Set) Add(ctx context.Context, key string, member any, options ...WriteOption) ([]any, error) {
	return s.Apply(ctx, key, object{"add": []any{member}}, options...)
}

// Remove removes a member. A concurrent add wins.
func (s Set) Remove(ctx context.Context, key string, member any, options ...WriteOption) ([]any, error) {
	return s.Apply(ctx, key, object{"remove": []any{member}}, options...)
}

// Clear removes the members that the coordinator has seen. Concurrent changes stay.
func (s Set) Clear(ctx context.Context, key string, options ...WriteOption) ([]any, error) {
	return s.Apply(ctx, key, object{"clear": true}, options...)
}

// Map is a bucket of the type map or lww-map.
type Map struct{ Handle[map[string]any] }

// Map returns a handle to a bucket of the type map or lww-map.
func (c *Client) Map(bucket string) Map {
	return Map{Handle[map[string]any]{c.Bucket(bucket)}}
}

// Fields returns those of the named fields that the map has.
func (m Map) Fields(ctx context.Context, key string, names []string, options ...GetOption) (map[string]any, error) {
	return query[map[string]any](ctx, m.Bucket, key, object{"fields": append([]string{}, names...)}, options)
}

// Set sets a field.
func (m Map) Set(ctx context.Context, key, field string, value any, options ...WriteOption) (map[string]any, error) {
	return m.Apply(ctx, key, object{"set": object{field: value}}, options...)
}

// Remove removes a field.
func (m Map) Remove(ctx context.Context, key, field string, options ...WriteOption) (map[string]any, error) {
	return m.Apply(ctx, key, object{"remove": []string{field}}, options...)
}

// Increment adds an amount to the counter in a field.
func (m Map) Increment(ctx context.Context, key, field string, by int64, options ...WriteOption) (map[string]any, error) {
	return m.Apply(ctx, key, object{"increment": object{field: by}}, options...)
}

// Add adds a member to the set in a field.
func (m Map) Add(ctx context.Context, key, field string, member any, options ...WriteOption) (map[string]any, error) {
	return m.Apply(ctx, key, object{"add": object{field: []any{member}}}, options...)
}

// Discard removes a member from the set in a field.
func (m Map) Discard(ctx context.Context, key, field string, member any, options ...WriteOption) (map[string]any, error) {
	return m.Apply(ctx, key, object{"discard": object{field: []any{member}}}, options...)
}

// Clear removes the fields that the coordinator has seen. Concurrent changes stay.
func (m Map) Clear(ctx context.Context, key string, options ...WriteOption) (map[string]any, error) {
	return m.Apply(ctx, key, object{"clear": true}, options...)
}

// CartItems is the view of a cart.
type CartItems struct {
	// Items has the quantities by item.
	Items map[string]uint64 `json:"items"`
}

// Cart is a bucket of the type cart.
type Cart struct{ Handle[CartItems] }

// Cart returns a handle to a bucket of the type cart.
func (c *Client) Cart(bucket string) Cart {
	return Cart{Handle[CartItems]{c.Bucket(bucket)}}
}

// Add adds to the quantity of an item.
func (c Cart) Add(ctx context.Context, key, item string, quantity uint64, options ...WriteOption) (CartItems, error) {
	return c.Apply(ctx, key, object{"add": object{item: quantity}}, options...)
}

// Set sets the quantity of an item.
func (c Cart) Set(ctx context.Context, key, item string, quantity uint64, options ...WriteOption) (CartItems, error) {
	return c.Apply(ctx, key, object{"set": object{item: quantity}}, options...)
}

// Remove removes an item.
func (c Cart) Remove(ctx context.Context, key, item string, options ...WriteOption) (CartItems, error) {
	return c.Apply(ctx, key, object{"remove": []string{item}}, options...)
}

// Clear removes the items that the coordinator has seen. Concurrent changes stay.
func (c Cart) Clear(ctx context.Context, key string, options ...WriteOption) (CartItems, error) {
	return c.Apply(ctx, key, object{"clear": true}, options...)
}

// Extreme is a bucket of the type max or min.
type Extreme struct{ Handle[any] }

// Max returns a handle to a bucket of the type max.
func (c *Client) Max(bucket string) Extreme {
	return Extreme{Handle[any]{c.Bucket(bucket)}}
}

// Min returns a handle to a bucket of the type min.
func (c *Client) Min(bucket string) Extreme {
	return Extreme{Handle[any]{c.Bucket(bucket)}}
}

// Offer offers a number or a string. The key keeps the greatest one, or in a min bucket the least.
func (e Extreme) Offer(ctx context.Context, key string, value any, options ...WriteOption) (any, error) {
	return e.Apply(ctx, key, object{"offer": value}, options...)
}
