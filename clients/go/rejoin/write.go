// Sends one put, delete or operation, with the token that its ledger gives each attempt.
//
// Invariant: a request is never changed, because attempts share it. Each attempt with a token has a copy.

package rejoin

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

type writeRequest interface {
	proto.Message
	GetKey() []byte
	GetW() uint32
	GetQuorum() rejoinpb.Quorum
	GetRequireFirstPrimary() bool
	GetWriteZones() uint32
	GetWriteToken() []byte
}

// write is what differs between puts, deletes and operations.
type write[Request writeRequest, Reply any] struct {
	method  string
	request Request
	send    func(context.Context, *link, Request) (Reply, error)
	// An earlier attempt without a token may be stored, so no attempt gets one.
	isPlain bool
}

// run asks the key's owners by rank, so an ordered write goes straight to the first primary. It also reports whether
// the last attempt had a token.
func (w write[Request, Reply]) run(ctx context.Context, b *Bucket) (kept Reply, hadToken bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, b.cluster.config.Timeout)
	defer cancel()
	found, item := b.description(ctx), &entry{sizeBytes: proto.Size(w.request)}
	if !w.isPlain {
		item.scope = b.tokenScope(found, w.request)
	}
	items := newLedger(b.cluster, writes, item)
	writing := call{effect: writes, kind: kind{b.name, w.method}, route: b.routeOf(found, string(w.request.GetKey())), ledger: items}
	err = b.cluster.do(ctx, writing, func(ctx context.Context, l *link) error {
		ctx, carried := items.begin(ctx, l.node)
		if len(carried.flights) == 0 {
			return carried.end(nil)
		}
		sent := &carried.flights[0]
		reply, err := w.send(ctx, l, withToken(w.request, sent))
		if err == nil {
			sent.succeed(func() { kept = reply })
		} else if answer := failureOf(err); answer.writeToken != "" {
			sent.fail(answer)
		}
		return carried.end(err)
	})
	// Of several attempts that stored nothing, the request knows which error says most.
	if item.isOver || !item.isSettled() {
		err = item.result(err)
	}
	return kept, item.token != nil, err
}

// withToken shares the request's value and other fields.
func withToken[Request proto.Message](request Request, sent *flight) Request {
	if sent.token == nil {
		return request
	}
	original := request.ProtoReflect()
	copied, fields := original.New(), original.Descriptor().Fields()
	original.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		copied.Set(field, value)
		return true
	})
	copied.SetUnknown(original.GetUnknown())
	copied.Set(fields.ByName("write_token"), protoreflect.ValueOfBytes(sent.token))
	copied.Set(fields.ByName("is_sole_attempt"), protoreflect.ValueOfBool(sent.isSole))
	return copied.Interface().(Request)
}
