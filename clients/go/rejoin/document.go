// An open document of a bucket that merges edits.
//
// Invariant: Value differs from seen only by the application's own changes.

package rejoin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// Document is made by [Bucket.Open] or [OpenAs]. Change Value, and call [Document.Save]. Use it, Value included, from
// one goroutine at a time.
type Document[T any] struct {
	// Value is empty for a missing key. A save replaces it, so keep no references to its parts.
	Value T
	// Siblings is empty, unless a field has concurrent values that no rule decides. Value then starts as the first.
	Siblings []T
	// Warnings are those of the last save or delete, such as that a removal has voided a change.
	Warnings []string

	bucket *Bucket
	key    string
	base   *saveBase
	// The encodings of the base's documents as a T.
	seen [][]byte
	// A save that may be stored, and whose context is not known yet.
	pending *preparedSave
}

type preparedSave struct {
	from *saveBase
	// edited is the encoding of the value that to was made from.
	to, edited []byte
}

// Open gets a document to change and save. Its numbers are of the type json.Number. A bucket without Edits is refused
// with BUCKET_HAS_NO_EDITS.
func (b *Bucket) Open(ctx context.Context, key string, options ...GetOption) (*Document[map[string]any], error) {
	return OpenAs[map[string]any](ctx, b, key, options...)
}

// OpenAs is [Bucket.Open] with a type of your own. A save leaves the fields that the type lacks as they are.
func OpenAs[T any](ctx context.Context, b *Bucket, key string, options ...GetOption) (*Document[T], error) {
	// A document has a context of its own, which a session's puts must not use.
	document := &Document[T]{bucket: &Bucket{name: b.name, cluster: b.cluster}, key: key}
	if !b.cluster.descriptions.recall(b.name).mayMergeEdits() {
		b.cluster.descriptions.forget(b.name)
	}
	if err := document.Reload(ctx, options...); err != nil {
		return nil, err
	}
	return document, nil
}

// Exists says whether the key had a document when it was last read or written.
func (d *Document[T]) Exists() bool {
	return len(d.base.documents) > 0
}

// Save stores the changes to Value, which then is the merged document. After an error it is unchanged.
//
// After [ErrUnknownOutcome], call Save again: it repeats the request under the same id. DOCUMENT_GONE means that the
// document was deleted or has expired; call [Document.Reload] to start again.
func (d *Document[T]) Save(ctx context.Context, options ...WriteOption) error {
	return d.save(ctx, false, options)
}

// Settle is like [Document.Save], and Value also decides every field in which the Siblings differ.
func (d *Document[T]) Settle(ctx context.Context, options ...WriteOption) error {
	return d.save(ctx, true, options)
}

// Reload gets the document again, and discards unsaved changes.
func (d *Document[T]) Reload(ctx context.Context, options ...GetOption) error {
	reply, err := d.bucket.get(ctx, d.key, options)
	if err != nil {
		return err
	}
	if name := d.bucket.name; reply.IsView || !d.bucket.cluster.descriptions.recall(name).mayMergeEdits() {
		message := "the bucket " + name + " does not merge edits; use Update, or a bucket created with Edits"
		return refused("BUCKET_HAS_NO_EDITS", message)
	}
	return d.showLatestFirst(reply)
}

// Delete deletes the document, with any concurrent edits. Value is then empty, and a save creates the key again.
func (d *Document[T]) Delete(ctx context.Context, options ...WriteOption) error {
	if !d.Exists() {
		if err := d.confirm(ctx, options); err != nil {
			return err
		}
	}
	deleted, err := d.bucket.Delete(ctx, d.key, append(slices.Clip(options), WithCausalContext(d.base.context))...)
	if err != nil {
		return err
	}
	d.Warnings = deleted.Warnings
	return d.show(newBase(deleted.Context))
}

func (d *Document[T]) save(ctx context.Context, settles bool, options []WriteOption) error {
	edited, err := encodeDocument(&d.Value)
	if err != nil {
		return err
	}
	d.Warnings = nil
	save := d.pending
	if save == nil || settles || !bytes.Equal(save.edited, edited) {
		if err := d.confirm(ctx, options); err != nil {
			return err
		}
		if save, err = d.prepare(edited, settles); err != nil {
			return err
		}
	}
	applied, err := d.send(ctx, save, options)
	if err != nil {
		return err
	}
	// The save is stored, so what follows must not fail it.
	if err := d.onSaved(ctx, applied, options); err != nil {
		d.Warnings = append(d.Warnings, "the merged document could not be read: "+err.Error())
	}
	return nil
}

func (d *Document[T]) prepare(edited []byte, settles bool) (*preparedSave, error) {
	if !d.Exists() || settles && len(d.seen) > 1 {
		return &preparedSave{newBase(d.base.context, d.seen...), edited, edited}, nil
	}
	from, to, err := align(d.base.documents[0], d.seen[0], edited)
	return &preparedSave{newBase(d.base.context, from), to, edited}, err
}

func (d *Document[T]) onSaved(ctx context.Context, applied Applied, options []WriteOption) error {
	if applied.View != nil {
		// The save is still pending if a T cannot hold the view.
		return errors.Join(d.show(newBase(applied.Context, applied.View)), d.confirm(ctx, options))
	}
	d.goOnFromPending(applied.Context)
	if applied.Siblings == 0 {
		return nil
	}
	reply, err := d.bucket.get(ctx, d.key, nil)
	if len(reply.GetValues()) < 2 {
		return err
	}
	return d.showLatestFirst(reply)
}

// confirm repeats the pending save, for the context of its own document, which later changes have started from.
func (d *Document[T]) confirm(ctx context.Context, options []WriteOption) error {
	if d.pending == nil {
		return nil
	}
	applied, err := d.send(ctx, d.pending, append(slices.Clip(options), WithOmitValue()))
	if err == nil {
		d.goOnFromPending(applied.Context)
	}
	return err
}

func (d *Document[T]) send(ctx context.Context, save *preparedSave, options []WriteOption) (Applied, error) {
	options = append(slices.Clip(options), WithCausalContext(save.from.context), WithRequestID(save.from.requestID))
	applied, err := d.bucket.Apply(ctx, d.key, save.from.operation(save.to), options...)
	if errors.Is(err, ErrRefused) {
		d.pending = nil
	} else if !errors.Is(err, ErrUnavailable) {
		d.pending = save
	}
	d.Warnings = append(d.Warnings, applied.Warnings...)
	return applied, err
}

func (d *Document[T]) showLatestFirst(reply *rejoinpb.GetResponse) error {
	slices.SortStableFunc(reply.Values, func(one, other *rejoinpb.Value) int { return cmp.Compare(other.WrittenAtMs, one.WrittenAtMs) })
	return d.show(newBase(reply.Context, documentsOf(reply)...))
}

func (d *Document[T]) show(base *saveBase) (err error) {
	values := make([]T, len(base.documents))
	seen := make([][]byte, len(base.documents))
	for index, document := range base.documents {
		if values[index], err = decodeDocument[T](document); err != nil {
			return err
		}
		if seen[index], err = encodeDocument(&values[index]); err != nil {
			return err
		}
	}
	d.base, d.seen, d.pending, d.Siblings = base, seen, nil, nil
	switch len(values) {
	case 0:
		d.Value, _ = decodeDocument[T]([]byte("{}")) // A type that refuses it starts as its zero value.
	case 1:
		d.Value = values[0]
	default:
		d.Siblings = values
		d.Value, err = decodeDocument[T](base.documents[0])
	}
	return err
}

func (d *Document[T]) goOnFromPending(context CausalContext) {
	d.base, d.seen = newBase(context, d.pending.to), [][]byte{d.pending.edited}
	d.pending, d.Siblings = nil, nil
}
