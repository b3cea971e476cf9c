package rejoin

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"rejoin/rejoinpb"
)

func TestAFeedBeginsWithTheContentAndResumesAtItsCursor(t *testing.T) {
	ctx, _, bucket := newBucket(t, &rejoinpb.Properties{W: proto.Uint32(3), ChangesMs: proto.Uint64(3_600_000)})
	var cursor []byte
	for _, key := range []string{"a", "b"} {
		if _, err := bucket.Put(ctx, key, []byte("milk")); err != nil {
			t.Fatal(err)
		}
		var changes []Change
		for page, err := range bucket.Changes(ctx, Feed{Cursor: cursor}) {
			if err != nil {
				t.Fatal(err)
			}
			changes = append(changes, page.Changes...)
			if cursor = page.Cursor; page.CaughtUp {
				break
			}
		}
		if len(changes) != 1 || changes[0].Key != key || len(changes[0].Values) != 1 {
			t.Errorf("got %v after a put of %s", changes, key)
		}
	}
}
