// Stores an open document, so that it outlives its program.
//
// Invariant: a restored document sends the saves that the dumped one would have sent.

package rejoin

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const dumpFormat = 1

type dumpEnvelope struct {
	Format   int             `json:"format"`
	Checksum uint32          `json:"crc32"`
	State    json.RawMessage `json:"state"`
}

// dumpedDocument has its documents in base64, which keeps their bytes.
type dumpedDocument struct {
	Bucket   string      `json:"bucket"`
	Key      []byte      `json:"key"`
	Layout   any         `json:"layout"`
	Context  []byte      `json:"context"`
	Stored   [][]byte    `json:"stored"`
	Seen     [][]byte    `json:"seen"`
	Defaults []byte      `json:"defaults"`
	Edited   []byte      `json:"edited"`
	Pending  *dumpedSave `json:"pending"`
}

type dumpedSave struct {
	RequestID []byte             `json:"request_id"`
	From      [][]byte           `json:"from"`
	To        []byte             `json:"to"`
	Edited    []byte             `json:"edited"`
	Defaults  jsonText           `json:"defaults"`
	Condition rejoinpb.Condition `json:"condition,omitempty"`
}

// Dump returns the document as JSON for [Bucket.Restore] or [RestoreAs]: its key and context, what is stored, your
// unsaved changes, and a save whose outcome is unknown.
func (d *Document[T]) Dump() ([]byte, error) {
	edited, err := d.encodeValue(false)
	if err != nil {
		return nil, err
	}
	dumped := dumpedDocument{
		Bucket: d.bucket.name, Key: []byte(d.key), Layout: d.layout.declared, Context: d.base.context,
		Stored: d.base.documents, Seen: d.seen, Defaults: d.defaults, Edited: edited,
	}
	if save := d.pending; save != nil {
		dumped.Pending = &dumpedSave{save.from.requestID, save.from.documents, save.to, save.edited, save.defaults, save.condition}
	}
	state, err := json.Marshal(dumped)
	if err != nil {
		return nil, err
	}
	return json.Marshal(dumpEnvelope{dumpFormat, crc32.ChecksumIEEE(state), state})
}

// Restore opens the document of a [Document.Dump] without reading its key. A damaged dump, or one of another bucket, is
// refused with BAD_DUMP.
func (b *Bucket) Restore(dump []byte) (*Document[map[string]any], error) {
	return RestoreAs[map[string]any](b, dump)
}

// RestoreAs is [Bucket.Restore] with a type of your own.
func RestoreAs[T any](b *Bucket, dump []byte) (*Document[T], error) {
	dumped, err := parseDump(dump, b.name)
	if err != nil {
		return nil, err
	}
	d := newDocument[T](b, string(dumped.Key))
	d.layout, d.base, d.defaults = newLayout(dumped.Layout), newBase(dumped.Context, dumped.Stored...), dumped.Defaults
	// The type may have changed since. What it now adds or drops, it does to both sides of the comparison.
	values, seen, err := readAs[T](dumped.Seen)
	if err != nil {
		return nil, err
	}
	if d.defaults != nil {
		_, defaults, err := readAs[T]([][]byte{d.defaults})
		if err != nil {
			return nil, err
		}
		d.defaults = defaults[0]
	}
	if d.seen = seen; len(values) > 1 {
		d.Siblings = values
	}
	if save := dumped.Pending; save != nil {
		_, edited, err := readAs[T]([][]byte{save.Edited})
		if err != nil {
			return nil, err
		}
		d.pending = &preparedSave{newBase(dumped.Context, save.From...), save.To, edited[0], save.Defaults, save.Condition}
		d.pending.from.requestID = save.RequestID
	}
	if d.Value, err = decodeDocument[T](dumped.Edited); err != nil {
		return nil, err
	}
	return d, nil
}

func parseDump(dump []byte, bucket string) (dumped dumpedDocument, err error) {
	var envelope dumpEnvelope
	damaged := refused("BAD_DUMP", "the dump is damaged; pass the bytes of Document.Dump unchanged, or open the key again")
	switch {
	case json.Unmarshal(dump, &envelope) != nil || envelope.Format == 0:
		return dumped, damaged
	case envelope.Format != dumpFormat:
		return dumped, refused("BAD_DUMP", fmt.Sprintf("the dump has the format %d; restore it with the client that made it", envelope.Format))
	case crc32.ChecksumIEEE(envelope.State) != envelope.Checksum || json.Unmarshal(envelope.State, &dumped) != nil || !dumped.isWhole():
		return dumped, damaged
	case dumped.Bucket != bucket:
		return dumped, refused("BAD_DUMP", "the dump is of the bucket "+dumped.Bucket+", not of "+bucket+"; restore it there")
	}
	return dumped, nil
}

func (d dumpedDocument) isWhole() bool {
	documents := d.Stored
	if d.Pending != nil {
		documents = append(slices.Clip(documents), d.Pending.To)
	}
	return len(d.Seen) == len(d.Stored) && !slices.ContainsFunc(documents, func(document []byte) bool { return !json.Valid(document) })
}
