// Reads of a bucket with one replica, in a cluster of its own that loses a node.

package rejoin

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestWithoutItsOwnerAKeyIsUnconfirmedAndAListingFailsOrIsPartial(t *testing.T) {
	nodes, victim := ownCluster(t)
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	client, err := Connect(ctx, Config{Nodes: nodes, Timeout: 10 * time.Second})
	must(t, err)
	defer client.Close()
	one := proto.Uint32(1)
	must(t, client.CreateBucket(ctx, "single", &rejoinpb.Properties{N: one, R: one, W: one}))
	bucket := client.Bucket("single")
	keys := make([]string, 30)
	for index := range keys {
		keys[index] = strconv.Itoa(index)
		_, err := bucket.Put(ctx, keys[index], []byte("v"))
		must(t, err)
	}
	expectListing(t, bucket.KeysPartial(ctx, ""), len(keys), false)
	must(t, victim.Kill())

	var hidden []string
	for _, key := range keys {
		read, err := bucket.Get(ctx, key, WithAllowPartial())
		for errors.Is(err, ErrUnavailable) && ctx.Err() == nil {
			read, err = bucket.Get(ctx, key, WithAllowPartial())
		}
		must(t, err)
		if read.IsUnconfirmed != (len(read.Values) == 0) {
			t.Errorf("key %s: %+v", key, read)
		}
		if read.IsUnconfirmed {
			hidden = append(hidden, key)
		}
	}
	if len(hidden) == 0 {
		t.Fatal("no key is unconfirmed")
	}
	if result := bucket.BatchGetWith(ctx, hidden, WithAllowPartial())[0]; !result.Answer.IsUnconfirmed {
		t.Errorf("in a batch: %+v", result)
	}
	if count, err := client.Counter("single").GetDetailed(ctx, hidden[0], WithAllowPartial()); !count.IsUnconfirmed {
		t.Errorf("through a handle: %+v, %v", count, err)
	}
	if count, err := client.Counter("single").Get(ctx, hidden[0]); Reason(err) != "NO_WHOLE_REPLICA" {
		t.Errorf("by default: %v, %v", count, err)
	}

	expectNoWholeReplica(t, bucket.Scan(ctx, Range{}))
	expectNoWholeReplica(t, bucket.Keys(ctx, ""))
	expectListing(t, bucket.ScanPartial(ctx, Range{PageSize: 4}), len(keys)-len(hidden), true)
	expectListing(t, bucket.KeysPartial(ctx, "", WithPageSize(4)), len(keys)-len(hidden), true)
	expectListing(t, bucket.ScanPartial(ctx, Range{Prefix: "missing"}), 0, true)
	expectListing(t, bucket.KeysPartial(ctx, "missing"), 0, true)
}

// ownCluster starts three nodes, and returns their URLs and the process of one.
func ownCluster(t *testing.T) ([]string, *os.Process) {
	// The cluster runs until its input is closed.
	command := exec.Command("../../conformance/cluster.py", "sh", "-c", "echo $REJOIN_NODES ${REJOIN_PIDS##*,}; cat")
	command.Stderr = os.Stderr
	input, err := command.StdinPipe()
	must(t, err)
	output, err := command.StdoutPipe()
	must(t, err)
	must(t, command.Start())
	t.Cleanup(func() { must(t, errors.Join(input.Close(), command.Wait())) })
	var nodes string
	var pid int
	_, err = fmt.Fscan(output, &nodes, &pid)
	must(t, err)
	process, err := os.FindProcess(pid)
	must(t, err)
	return strings.Split(nodes, ","), process
}

func expectListing[T any](t *testing.T, listing *Listing[T], wanted int, isPartial bool) {
	t.Helper()
	count := 0
	for _, err := range listing.All() {
		must(t, err)
		count++
	}
	if count != wanted || listing.IsPartial() != isPartial {
		t.Errorf("got %d items, partial: %t; want %d, %t", count, listing.IsPartial(), wanted, isPartial)
	}
}

func expectNoWholeReplica[T any](t *testing.T, items iter.Seq2[T, error]) {
	t.Helper()
	var last error
	for _, err := range items {
		last = err
	}
	var failure *Error
	if !errors.As(last, &failure) || failure.Class != ErrUnavailable || failure.Reason != "NO_WHOLE_REPLICA" {
		t.Errorf("got %v; want NO_WHOLE_REPLICA", last)
	}
}
