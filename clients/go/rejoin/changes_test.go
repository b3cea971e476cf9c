package rejoin

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestWaitingCollectionsBlockNoPutAndEndWithTheirContextOrClient(t *testing.T) {
	const followers = 150 // More than the client sends to three nodes at a time.
	properties := &rejoinpb.Properties{W: proto.Uint32(3), ChangesMs: proto.Uint64(3_600_000), CollectionSeparator: "/"}
	ctx, client, bucket := newBucket(t, properties)
	cancellable, cancel := context.WithCancel(ctx)
	defer cancel()
	events := make(chan string, 4*followers)
	for number := range followers {
		go func(ctx context.Context, name string) {
			isWaiting := false
			for page, err := range bucket.CollectionChanges(ctx, name, Feed{}) {
				for _, change := range page.Changes {
					events <- name + " got " + change.Key
				}
				switch {
				case errors.Is(err, ErrUnavailable):
					events <- "ended"
				case err != nil:
					events <- err.Error()
				case page.CaughtUp && !isWaiting:
					isWaiting = true
					events <- "caught up"
				}
			}
		}([]context.Context{ctx, cancellable}[number%2], strconv.Itoa(number))
	}
	expect := func(count int, wanted string) {
		for range count {
			select {
			case event := <-events:
				if event != wanted {
					t.Fatalf("got %q, not %q", event, wanted)
				}
			case <-time.After(20 * time.Second): // Shorter than a wait.
				t.Fatalf("%q did not happen", wanted)
			}
		}
	}
	expect(followers, "caught up")
	_, err := bucket.Put(ctx, "14/a", []byte("milk"))
	must(t, err)
	expect(1, "14 got 14/a")
	cancel()
	expect(followers/2, "ended")
	client.Close()
	expect(followers/2, "ended")
}

func TestACollectionWithoutANameIsRefused(t *testing.T) {
	client, _ := scriptedClient(t, succeed)
	for _, err := range client.Bucket("b").CollectionChanges(context.Background(), "", Feed{}) {
		if Reason(err) != "BAD_COLLECTION" {
			t.Fatalf("got %v", err)
		}
	}
}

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

func TestACollectionResumesFromItsCursorAlone(t *testing.T) {
	properties := &rejoinpb.Properties{W: proto.Uint32(3), ChangesMs: proto.Uint64(3_600_000), CollectionSeparator: "/"}
	ctx, _, bucket := newBucket(t, properties)
	var cursor []byte
	for page, err := range bucket.CollectionChanges(ctx, "ann", Feed{}) {
		must(t, err)
		if cursor = page.Cursor; page.CaughtUp {
			break
		}
	}
	for _, key := range []string{"bob/a", "ann/a"} {
		_, err := bucket.Put(ctx, key, []byte("milk"))
		must(t, err)
	}
	var changes []Change
	for page, err := range bucket.Changes(ctx, Feed{Cursor: cursor}) {
		must(t, err)
		if changes = append(changes, page.Changes...); page.CaughtUp {
			break
		}
	}
	if len(changes) != 1 || changes[0].Key != "ann/a" {
		t.Errorf("got %v", changes)
	}
}
