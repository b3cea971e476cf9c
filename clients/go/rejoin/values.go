// What requests return, and the options that they take.

package rejoin

import (
	"cmp"
	"fmt"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// CausalContext names the versions of a key that a client has seen. It is opaque. A put or delete of the same key that
// passes it replaces those versions.
type CausalContext []byte

// Value is one value. Its times are those of its coordinator's clock.
type Value struct {
	Data        []byte
	ContentType string
	Metadata    map[string]string
	WrittenAt   time.Time
	// ExpiresAt is zero if the value does not expire.
	ExpiresAt time.Time
}

// Read is the answer to a get.
type Read struct {
	// Values is empty if the key was not found. Several are siblings that the bucket's policy did not merge.
	Values  []Value
	Context CausalContext
	// IsMerged says whether the bucket's policy merged siblings for this get.
	IsMerged bool
	// Reason says why siblings were not merged.
	Reason string
	// Zones are those of the replicas that answered. It is empty in a scan.
	Zones []string
	// IsUnconfirmed says that the key may exist although it was not found: no owner with the whole partition answered.
	// Only a get with [WithAllowPartial] ends like that.
	IsUnconfirmed bool
}

// Value returns the bytes of the only value, nil if the key was not found, or an [ErrSiblings] if it has several.
func (r Read) Value() ([]byte, error) {
	switch len(r.Values) {
	case 0:
		return nil, nil
	case 1:
		return r.Values[0].Data, nil
	}
	return nil, &Error{Class: ErrSiblings, Message: fmt.Sprintf("the key has %d siblings: %s", len(r.Values), r.Reason)}
}

// Written is the answer to a put or a delete.
type Written struct {
	// Context covers this write and what its context covered, never siblings that the writer has not seen.
	Context CausalContext
	// Siblings is the number of live versions that the key has now.
	Siblings int
	// Dot is the name of this write.
	Dot string
	// Merged is the value that was stored instead, if the bucket merged on put.
	Merged   *Value
	Warnings []string
	// IsUnconditional says that an update with AllowUnconditional has put without its condition.
	IsUnconditional bool
	// Zones are those of the replicas that acknowledged.
	Zones []string
	// IsReplayed says that the request id of a put was known, so that nothing new was written.
	IsReplayed bool
	// Survivors is the number of live versions that a delete is known to have left. In a bucket that has a type, each
	// has the whole state.
	Survivors int
}

func valueOf(value *rejoinpb.Value) Value {
	plain := Value{
		Data:        value.Value,
		ContentType: value.ContentType,
		Metadata:    value.Metadata,
		WrittenAt:   time.UnixMilli(int64(value.WrittenAtMs)),
	}
	if plain.Data == nil {
		plain.Data = []byte{} // An empty value is not a missing one.
	}
	if value.ExpiresAtMs != nil {
		plain.ExpiresAt = time.UnixMilli(int64(*value.ExpiresAtMs))
	}
	return plain
}

// found is the reply to a get, or an item of a scan.
type found interface {
	GetValues() []*rejoinpb.Value
	GetContext() []byte
	GetResolved() *rejoinpb.Resolved
}

func readOf(reply found) Read {
	isMerged := reply.GetResolved().GetResolution() == rejoinpb.Resolution_RESOLUTION_MERGED
	read := Read{Context: reply.GetContext(), IsMerged: isMerged, Reason: reply.GetResolved().GetReason()}
	for _, value := range reply.GetValues() {
		read.Values = append(read.Values, valueOf(value))
	}
	if get, ok := reply.(*rejoinpb.GetResponse); ok {
		read.Zones = get.GetZones()
		read.IsUnconfirmed = get.GetIsUnconfirmed()
	}
	return read
}

func writtenOf(reply *rejoinpb.PutResponse) Written {
	written := Written{Context: reply.Context, Siblings: int(reply.Siblings), Dot: reply.Dot, Warnings: reply.Warnings, Zones: reply.Zones}
	written.IsReplayed = reply.Replayed
	if reply.Merged != nil {
		merged := valueOf(reply.Merged)
		written.Merged = &merged
	}
	return written
}

func deletedOf(reply *rejoinpb.DeleteResponse) Written {
	written := Written{Context: reply.Context, Siblings: int(reply.Siblings), Dot: reply.Dot, Warnings: reply.Warnings, Zones: reply.Zones}
	written.Survivors = int(reply.Survivors)
	return written
}

// A GetOption changes a get or a scan.
type GetOption func(*rejoinpb.GetRequest)

// WithR sets the replicas to wait for, in place of the bucket's R.
func WithR(r uint32) GetOption {
	return func(request *rejoinpb.GetRequest) { request.R = &r }
}

// WithPR sets how many of the answers must come from primaries, in place of the bucket's PR.
func WithPR(pr uint32) GetOption {
	return func(request *rejoinpb.GetRequest) { request.Pr = &pr }
}

// WithReadQuorum sets whether the replicas of all zones count, or only those in the zone of the queried node.
func WithReadQuorum(quorum rejoinpb.Quorum) GetOption {
	return func(request *rejoinpb.GetRequest) { request.Quorum = quorum }
}

// WithAllowPartial makes a get set IsUnconfirmed, instead of failing with NO_WHOLE_REPLICA, if no owner can confirm
// that the key is absent. For a scan, use [Bucket.ScanPartial].
func WithAllowPartial() GetOption {
	return func(request *rejoinpb.GetRequest) { request.AllowPartial = true }
}

// WithRaw returns the stored state of a data type instead of its view.
func WithRaw() GetOption {
	return func(request *rejoinpb.GetRequest) { request.Raw = true }
}

// A WriteOption changes a put, a delete or an operation. Each refuses the options that it has no use for.
type WriteOption func(*rejoinpb.PutRequest)

// WithCausalContext makes the write replace the versions that context covers, whatever a session remembers.
// An operation uses it only for CONDITION_IF_CONTEXT, or if it is a save.
func WithCausalContext(context CausalContext) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.Context = context }
}

// WithW sets the acknowledgements to wait for, in place of the bucket's W.
func WithW(w uint32) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.W = &w }
}

// WithPW sets how many of the acknowledgements must come from primaries, in place of the bucket's PW.
func WithPW(pw uint32) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.Pw = &pw }
}

// WithWriteQuorum is [WithReadQuorum] for a write.
func WithWriteQuorum(quorum rejoinpb.Quorum) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.Quorum = quorum }
}

// WithWriteZones sets how many zones must acknowledge, in place of the bucket's setting. 0 means any.
func WithWriteZones(zones uint32) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.WriteZones = &zones }
}

// WithAck sets when a replica acknowledges the write, in place of the bucket's setting.
func WithAck(ack rejoinpb.Ack) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.Ack = ack }
}

// WithContentType sets the value's content type.
func WithContentType(contentType string) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.ContentType = contentType }
}

// WithMetadata sets the value's metadata.
func WithMetadata(metadata map[string]string) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.Metadata = metadata }
}

// WithTTL sets the value's time to live, in place of the bucket's. 0 means that it never expires.
func WithTTL(ttl time.Duration) WriteOption {
	ms := ttl.Milliseconds()
	if ms == 0 {
		ms = int64(cmp.Compare(ttl, 0)) // Less than a millisecond must not become for ever.
	}
	// A negative duration becomes a number that is refused.
	unsigned := uint64(ms)
	return func(request *rejoinpb.PutRequest) { request.TtlMs = &unsigned }
}

// withAttributesOf keeps the content type and metadata of the first value, and the latest expiry.
func withAttributesOf(values []*rejoinpb.Value) WriteOption {
	return func(request *rejoinpb.PutRequest) {
		if len(values) == 0 {
			return
		}
		request.ContentType = values[0].ContentType
		request.Metadata = values[0].Metadata
		request.TtlMs = new(uint64) // 0 keeps the bucket's time to live from applying.
		last := values[0]
		for _, value := range values {
			if value.ExpiresAtMs == nil {
				return
			}
			if *value.ExpiresAtMs > *last.ExpiresAtMs {
				last = value
			}
		}
		request.TtlMs, request.ExpiresAtMs = nil, last.ExpiresAtMs
	}
}

// WithRequestID names an operation or a put, in up to 128 bytes. A node that remembers the id does not write again.
// An operation has a random id by default.
func WithRequestID(id []byte) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.RequestId = id }
}

// WithFirstPrimary fails the write with the reason FIRST_PRIMARY_UNREACHABLE, and stores nothing, unless the key's
// first primary coordinates it.
func WithFirstPrimary() WriteOption {
	return func(request *rejoinpb.PutRequest) { request.RequireFirstPrimary = true }
}

// WithOmitValue leaves the merged value out of the answer to a put, and the view out of the answer to an operation. The
// context of such an operation covers nothing, and a session keeps the one that it had.
func WithOmitValue() WriteOption {
	return func(request *rejoinpb.PutRequest) { request.OmitValue = true }
}

// WithCondition refuses a write with the reason CONDITION_FAILED unless the condition holds. Of concurrent
// conditional writes one wins while the key's primaries are up; during a failure several may, as siblings.
func WithCondition(condition rejoinpb.Condition) WriteOption {
	return func(request *rejoinpb.PutRequest) { request.Condition = condition }
}

// A KeysOption changes a listing.
type KeysOption func(*rejoinpb.ListKeysRequest)

// WithPageSize sets the most keys that one request fetches, 1 to 1,000; 100 by default.
func WithPageSize(keys uint32) KeysOption {
	return func(request *rejoinpb.ListKeysRequest) { request.PageSize = &keys }
}
