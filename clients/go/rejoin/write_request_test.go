// No write drops an option.

package rejoin

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestADeleteSendsAnOptionThatTheCallerWrote(t *testing.T) {
	ctx, _, bucket := newBucket(t, nil)
	tooDurable := func(put *rejoinpb.PutRequest) { put.Dw = proto.Uint32(9) }
	if _, err := bucket.Delete(ctx, "k", tooDurable); !errors.Is(err, ErrRefused) {
		t.Errorf("a delete that needs 9 durable copies of 3 ended with %v", err)
	}
	_, err := bucket.Delete(ctx, "k", WithOmitValue())
	must(t, err)
}

func TestAWriteRefusesAnOptionThatItCannotSend(t *testing.T) {
	ctx, _, bucket := newBucket(t, &rejoinpb.Properties{Type: "counter"})
	expiry := func(put *rejoinpb.PutRequest) { put.ExpiresAtMs = proto.Uint64(1) }
	item := Item{"k", []byte(`{"increment":1}`), []WriteOption{expiry}}
	_, deleted := bucket.Delete(ctx, item.Key, expiry)
	must(t, deleted)
	_, applied := bucket.Apply(ctx, item.Key, item.Value, expiry)
	batched := bucket.BatchApply(ctx, []Item{item, {Key: "other", Value: item.Value}})
	for write, err := range map[string]error{"operation": applied, "batch": batched[0].Err} {
		if !errors.Is(err, ErrRefused) {
			t.Errorf("the %s ended with %v", write, err)
		}
	}
	must(t, batched[1].Err)
}

// copyFields would panic otherwise.
func TestFieldsOfOneNameHaveOneTypeInAllWrites(t *testing.T) {
	put := (&rejoinpb.PutRequest{}).ProtoReflect().Descriptor().Fields()
	for _, request := range []proto.Message{&rejoinpb.DeleteRequest{}, &rejoinpb.ApplyRequest{}} {
		fields := request.ProtoReflect().Descriptor().Fields()
		for index := range fields.Len() {
			field := fields.Get(index)
			same := put.ByName(field.Name())
			if same != nil && (same.Kind() != field.Kind() || same.Cardinality() != field.Cardinality() || same.Enum() != field.Enum()) {
				t.Errorf("%s has another type in a put", field.FullName())
			}
		}
	}
}
