// Dumps, and the requests that a document sends to nodes that fail on demand.

package rejoin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// failFirstSave returns the saves that the nodes get.
func failFirstSave(nodes []*fakeNode, first error) <-chan *rejoinpb.ApplyRequest {
	saves, failures := make(chan *rejoinpb.ApplyRequest, attemptsMax), make(chan error, 1)
	failures <- first
	close(failures)
	for _, n := range nodes {
		n.behave(only("Apply", func(ctx context.Context, _ string) error {
			request := &rejoinpb.ApplyRequest{}
			err := decodeRequest(ctx, request)
			saves <- request
			return cmp.Or(err, <-failures)
		}))
	}
	return saves
}

func TestARestoredDocumentRepeatsItsPendingSave(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	saves := failFirstSave(nodes, errors.New("lost"))
	const stored = `{ "id": 9007199254740993, "Size": 1.0 }`
	d := newDocument[struct{ Size float64 }](bucket, "\xff")
	must(t, d.show(newBase([]byte("context"), []byte(stored)), true))
	d.Value.Size = 2
	if err := d.Save(ctx); !errors.Is(err, ErrUnknownOutcome) {
		t.Fatal(err)
	}
	d.Value.Size = 3
	dump, err := d.Dump()
	must(t, err)
	restored, err := RestoreAs[struct{ Size float64 }](bucket, dump)
	must(t, err)
	must(t, restored.Save(ctx))

	first, repeated, next := <-saves, <-saves, <-saves
	expect(t, `{"from":`+stored+`,"to":{"id":9007199254740993,"Size":2}}`)(string(first.Operation), nil)
	expect(t, "false true")(fmt.Sprint(first.IsRepeat, repeated.IsRepeat), nil)
	repeated.OmitValue, repeated.IsRepeat = false, false
	expect(t, first.String())(repeated.String(), nil)
	expect(t, `{"from":{"id":9007199254740993,"Size":2},"to":{"id":9007199254740993,"Size":3}}`)(string(next.Operation), nil)
	expect(t, "0")(total(nodes, "Get"), nil)
}

func TestADamagedOrForeignDumpIsRefused(t *testing.T) {
	d := shown[object](t, `{"a":1}`)
	dump, err := d.Dump()
	must(t, err)
	expect(t, "BAD_DUMP")((&Bucket{name: "other"}).Restore(dump))
	for _, damaged := range [][]byte{
		nil, []byte("{}"), dump[:len(dump)-1],
		bytes.Replace(dump, []byte(`"format":1`), []byte(`"format":2`), 1),
		bytes.Replace(dump, []byte(`"key":"a`), []byte(`"key":"b`), 1),
	} {
		expect(t, "BAD_DUMP")(d.bucket.Restore(damaged))
	}
}

func TestACreationIsSentWithoutItsDefaultsToANodeThatRefusesThem(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	saves := failFirstSave(nodes, failedWith(t, codes.FailedPrecondition, "rejoin", "DOCUMENT_GONE", "not-stored"))
	d := newDocument[struct{ A, B int }](bucket, "k")
	must(t, d.show(newBase([]byte("context")), true))
	d.Value.A = 1
	must(t, d.Save(ctx))
	first, second := <-saves, <-saves
	expect(t, `{"from":{"A":0,"B":0},"to":{"A":1,"B":0}}`)(string(first.Operation), nil)
	expect(t, `{"from":null,"to":{"A":1,"B":0}}`)(string(second.Operation), nil)
	expect(t, "false")(bytes.Equal(first.RequestId, second.RequestId), nil)
}
