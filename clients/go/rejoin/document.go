// An open document of a bucket that merges edits.
//
// Invariant: Value differs from seen only by the application's own changes.

package rejoin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// Document is made by [Bucket.Open], [OpenAs] or from a dump. Change Value, and call [Document.Save]. Use it, Value included, from
// one goroutine at a time.
type Document[T any] struct {
	// Value has the type's defaults for a missing key. A save or a reload updates it in place, so maps and pointers
	// to structs stay current. A copy of a struct does not, nor does a slice whose length has changed: a save in which
	// such a copy would undo another writer's edit is refused with STALE_VALUE.
	Value T
	// Siblings is empty, unless a field has concurrent values that no rule decides. Value then starts as the first.
	Siblings []T
	// Warnings are those of the last save or delete, such as that a removal has voided a change.
	Warnings []string

	bucket *Bucket
	key    string
	layout layout
	base   *saveBase
	// The encodings of the base's documents as a T.
	seen [][]byte
	// What a T makes of {}, if the key is missing and that has any fields.
	defaults []byte
	traces   traces
	// A save that may be stored, and whose context is not known yet.
	pending *preparedSave
}

type preparedSave struct {
	from *saveBase
	// edited is the encoding of the value that to was made from.
	to, edited []byte
	// The paths in to that the type has filled in.
	defaults jsonText
	// Every repeat keeps it, whatever the options of that call are.
	condition rejoinpb.Condition
}

func (s *preparedSave) operation() []byte {
	operation := s.from.operation(s.to)
	if s.defaults == absent {
		return operation
	}
	return fmt.Appendf(operation[:len(operation)-1], `,"defaults":%s}`, s.defaults)
}

// Open gets a document to change and save. Its numbers are of the type json.Number. A bucket without Edits is refused
// with BUCKET_HAS_NO_EDITS.
func (b *Bucket) Open(ctx context.Context, key string, options ...GetOption) (*Document[map[string]any], error) {
	return OpenAs[map[string]any](ctx, b, key, options...)
}

// OpenAs is [Bucket.Open] with a type of your own. A save leaves the fields that the type lacks as they are.
func OpenAs[T any](ctx context.Context, b *Bucket, key string, options ...GetOption) (*Document[T], error) {
	document := newDocument[T](b, key)
	if !b.cluster.descriptions.recall(b.name).mayMergeEdits() {
		b.cluster.descriptions.forget(b.name)
	}
	if err := document.Reload(ctx, options...); err != nil {
		return nil, err
	}
	return document, nil
}

func newDocument[T any](b *Bucket, key string) *Document[T] {
	// A document has a context of its own, which a session's puts must not use.
	return &Document[T]{bucket: &Bucket{name: b.name, cluster: b.cluster}, key: key}
}

// Exists says whether the key had a document when it was last read or written.
func (d *Document[T]) Exists() bool {
	return len(d.base.documents) > 0
}

// Save stores the changes to Value, which then is the merged document. After an error it is unchanged.
//
// After [ErrUnknownOutcome], call Save again: it repeats the request under the same id. DOCUMENT_GONE means that the
// document was deleted or has expired; call [Document.Reload] to start again. UNCLEAR_EDIT means that the changes to
// an array cannot be matched to its stored items, which hold more than a T does.
//
// With [WithCondition] and CONDITION_IF_CONTEXT, it fails with CONDITION_FAILED if another writer has changed the key
// since this document was read or saved. A repeat after an unknown outcome keeps the condition.
func (d *Document[T]) Save(ctx context.Context, options ...WriteOption) error {
	return d.saveAndShow(ctx, false, options)
}

// SaveCopy is [Document.Save] for a program that keeps its own copy of Value. It stores what differs from the previous
// copy, or from Value as it was last read. Value then is the copy, without the edits of others: [Document.Reload] shows
// those, and further copies must start from there.
func (d *Document[T]) SaveCopy(ctx context.Context, value T, options ...WriteOption) error {
	d.Value = value
	applied, err := d.save(ctx, false, append(slices.Clip(options), WithOmitValue()))
	if err == nil {
		d.goOnFromPending(applied.Context)
	}
	return err
}

// Edit calls change with Value, and takes the result as meant even where it restores what another writer has replaced.
// Use it if a deliberate change is refused with STALE_VALUE. It stores nothing, and fails if Value is stale already.
func (d *Document[T]) Edit(change func(value *T)) error {
	if err := d.traces.check(); err != nil {
		return err
	}
	change(&d.Value)
	maps.DeleteFunc(d.traces, func(_ placeID, t *trace) bool { return t.isStale() })
	return nil
}

// Settle is like [Document.Save], and Value also decides every field in which the Siblings differ.
func (d *Document[T]) Settle(ctx context.Context, options ...WriteOption) error {
	return d.saveAndShow(ctx, true, options)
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
	d.refreshLayout(ctx)
	return d.show(latestFirst(reply), true)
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
	return d.show(newBase(deleted.Context), false)
}

func (d *Document[T]) saveAndShow(ctx context.Context, settles bool, options []WriteOption) error {
	applied, err := d.save(ctx, settles, options)
	if err != nil {
		return err
	}
	// The save is stored, so what follows must not fail it.
	if err := d.onSaved(ctx, applied, options); err != nil {
		d.Warnings = append(d.Warnings, "the merged document could not be read: "+err.Error())
	}
	return nil
}

// save leaves the stored save pending, for its caller to go on from.
func (d *Document[T]) save(ctx context.Context, settles bool, options []WriteOption) (Applied, error) {
	edited, err := d.encodeValue(settles)
	if err != nil {
		return Applied{}, err
	}
	d.Warnings = nil
	save := d.pending
	if save == nil || settles || !bytes.Equal(save.edited, edited) {
		if err := d.confirm(ctx, options); err != nil {
			return Applied{}, err
		}
		d.refreshLayout(ctx)
		if save, err = d.prepare(edited, settles); err != nil {
			return Applied{}, err
		}
	}
	var asked rejoinpb.PutRequest
	if err := setOptions(&asked, options); err != nil {
		return Applied{}, err
	}
	attempt := *save
	attempt.condition = cmp.Or(asked.Condition, save.condition)
	applied, err := d.send(ctx, &attempt, options)
	if err == nil {
		d.traces.onSaved()
	}
	return applied, err
}

// encodeValue refuses a stale Value, unless that is the sibling which the caller settles on.
func (d *Document[T]) encodeValue(settles bool) ([]byte, error) {
	edited, err := encodeDocument(&d.Value)
	if err != nil || settles && d.siblingLike(edited) > 0 {
		return edited, err
	}
	return edited, d.traces.check()
}

// siblingLike returns the index of the document that was read as this, or else that of the first, which Value showed.
func (d *Document[T]) siblingLike(edited []byte) int {
	return max(0, slices.IndexFunc(d.seen, func(seen []byte) bool { return bytes.Equal(seen, edited) }))
}

// refreshLayout keeps the last one while the bucket cannot be described.
func (d *Document[T]) refreshLayout(ctx context.Context) {
	if found := d.bucket.description(ctx); found.isKnown {
		d.layout = found.layout
	}
}

func (d *Document[T]) prepare(edited []byte, settles bool) (*preparedSave, error) {
	if !d.Exists() {
		from := d.defaults
		if from == nil {
			from = []byte("{}") // Without "from", the save could not merge with that of another creator.
		}
		defaults := findDefaults[T](textOf(d.defaults), textOf(edited), d.layout)
		return &preparedSave{from: newBase(d.base.context, from), to: edited, edited: edited, defaults: defaults}, nil
	}
	from, chosen := d.base.documents[:1], 0
	if settles {
		from, chosen = d.base.documents, d.siblingLike(edited)
	}
	stored := textOf(from[chosen])
	to, err := withChanges[T](stored, textOf(d.seen[chosen]), textOf(edited), d.layout)
	if err != nil {
		return nil, err
	}
	defaults := findDefaults[T](stored, to, d.layout)
	return &preparedSave{from: newBase(d.base.context, from...), to: []byte(to), edited: edited, defaults: defaults}, nil
}

func (d *Document[T]) onSaved(ctx context.Context, applied Applied, options []WriteOption) error {
	if applied.View != nil {
		// The save is still pending if a T cannot hold the view.
		return errors.Join(d.show(newBase(applied.Context, applied.View), false), d.confirm(ctx, options))
	}
	d.goOnFromPending(applied.Context)
	if applied.Siblings == 0 {
		return nil
	}
	reply, err := d.bucket.get(ctx, d.key, nil)
	if len(reply.GetValues()) < 2 {
		return err
	}
	return d.show(latestFirst(reply), false)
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
	named := append(slices.Clip(options), WithCausalContext(save.from.context), WithRequestID(save.from.requestID), WithCondition(save.condition))
	applied, err := d.bucket.Apply(ctx, d.key, save.operation(), named...)
	// While an earlier attempt may be stored, a new save could make the same changes a second time.
	if errors.Is(err, ErrRefused) {
		if slices.Contains(finalRefusals, Reason(err)) {
			d.pending = nil
		}
	} else if !errors.Is(err, ErrUnavailable) {
		d.pending = save
	}
	// A node of 0.5.0 does not know "defaults", and takes those in "from" for a document that was deleted.
	if Reason(err) == "OPERATION_REFUSED" && save.defaults != absent {
		return d.send(ctx, &preparedSave{save.from, save.to, save.edited, absent, save.condition}, options)
	}
	if Reason(err) == "DOCUMENT_GONE" && !d.Exists() && len(save.from.documents) > 0 {
		return d.send(ctx, &preparedSave{newBase(save.from.context), save.to, save.edited, absent, save.condition}, options)
	}
	d.Warnings = append(d.Warnings, applied.Warnings...)
	return applied, err
}

func latestFirst(reply *rejoinpb.GetResponse) *saveBase {
	slices.SortStableFunc(reply.Values, func(one, other *rejoinpb.Value) int { return cmp.Compare(other.WrittenAtMs, one.WrittenAtMs) })
	return newBase(reply.Context, documentsOf(reply)...)
}

// show changes nothing if a T cannot hold one of the documents.
func (d *Document[T]) show(base *saveBase, mayBeUnsaved bool) error {
	if len(base.documents) == 0 {
		d.showMissing(base)
		return nil
	}
	fresh, err := decodeDocument[T](base.documents[0])
	if err != nil {
		return err
	}
	var siblings []T
	seen := make([][]byte, 1)
	if len(base.documents) > 1 {
		if siblings, seen, err = readAs[T](base.documents); err != nil {
			return err
		}
	}
	if d.base == nil {
		d.Value = fresh
	} else {
		if mayBeUnsaved {
			d.discardChanges()
		}
		d.mergeIntoValue(fresh, false)
	}
	if seen[0], err = encodeDocument(&d.Value); err != nil {
		return err
	}
	d.base, d.seen, d.defaults, d.pending, d.Siblings = base, seen, nil, nil, siblings
	return nil
}

func (d *Document[T]) showMissing(base *saveBase) {
	d.mergeIntoValue(emptyDocument[T](), false)
	// Whatever the program puts back creates the document anew, and undoes nothing.
	d.base, d.seen, d.defaults, d.pending, d.Siblings, d.traces = base, nil, nil, nil, nil, nil
	if _, err := decodeDocument[T]([]byte("{}")); err == nil {
		if encoded, _ := encodeDocument(&d.Value); textOf(encoded).members() != nil {
			d.defaults = encoded
		}
	}
}

// discardChanges comes before a merge, so that what the merge changes is the work of others.
func (d *Document[T]) discardChanges() {
	if !d.Exists() {
		d.mergeIntoValue(emptyDocument[T](), true)
	} else if shown, err := decodeDocument[T](d.seen[0]); err == nil {
		d.mergeIntoValue(shown, true)
	}
}

func (d *Document[T]) mergeIntoValue(fresh T, discards bool) {
	t := &tracer{old: d.traces, traces: traces{}, discards: discards}
	mergeInPlace(&d.Value, fresh, d.layout, t)
	d.traces = t.traces
}

// emptyDocument is the zero value for a type that refuses {}.
func emptyDocument[T any]() T {
	value, _ := decodeDocument[T]([]byte("{}"))
	return value
}

// readAs returns each document as a T, and the encoding of that.
func readAs[T any](documents [][]byte) (values []T, seen [][]byte, err error) {
	values, seen = make([]T, len(documents)), make([][]byte, len(documents))
	for index, document := range documents {
		if values[index], err = decodeDocument[T](document); err != nil {
			return nil, nil, err
		}
		if seen[index], err = encodeDocument(&values[index]); err != nil {
			return nil, nil, err
		}
	}
	return values, seen, nil
}

func (d *Document[T]) goOnFromPending(context CausalContext) {
	d.base, d.seen = newBase(context, d.pending.to), [][]byte{d.pending.edited}
	d.defaults, d.pending, d.Siblings = nil, nil, nil
}
