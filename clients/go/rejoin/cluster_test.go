// What the conformance script does not cover, against the cluster that `cluster.py --tls` has started.

package rejoin

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// newBucket connects without a token: the client certificate identifies the caller.
func newBucket(t *testing.T, properties *rejoinpb.Properties) (context.Context, *Client, *Bucket) {
	nodes := os.Getenv("REJOIN_NODES")
	if nodes == "" {
		t.Fatal("this test needs a cluster: run ../../conformance/cluster.py --tls go test ./...")
	}
	authority, err := os.ReadFile(os.Getenv("REJOIN_CA"))
	must(t, err)
	certificate, err := tls.LoadX509KeyPair(os.Getenv("REJOIN_CERT"), os.Getenv("REJOIN_KEY"))
	must(t, err)
	security := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{certificate}}
	security.RootCAs.AppendCertsFromPEM(authority)

	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	t.Cleanup(cancel)
	client, err := Connect(ctx, Config{Nodes: strings.Split(nodes, ","), TLS: security, Timeout: 10 * time.Second})
	must(t, err)
	t.Cleanup(client.Close)
	name := fmt.Sprint("test-", rand.Uint64())
	must(t, client.CreateBucket(ctx, name, properties))
	return ctx, client, client.Bucket(name)
}

func TestARequestGoesFirstToTheFirstNodeOfThePreferenceList(t *testing.T) {
	ctx, client, bucket := newBucket(t, nil)
	members := client.cluster.ring.Load().members
	for _, n := range members {
		_, err := n.link.Load().cluster.Status(ctx, &rejoinpb.StatusRequest{}, grpc.WaitForReady(true))
		must(t, err)
		n.liveness.onServed()
	}
	for number := range 20 {
		key := strconv.Itoa(number)
		first := client.cluster.candidates(route{bucket: bucket.name, key: key})[0]
		told, err := first.link.Load().cluster.PreferenceList(ctx, &rejoinpb.PreferenceListRequest{Bucket: bucket.name, Key: []byte(key)})
		must(t, err)
		if first != members[told.Nodes[0]] {
			t.Errorf("key %s goes to %s, not to %s", key, first.address, told.Nodes[0])
		}
	}
}

func TestANodesAnswerIsNotHiddenByALaterSilence(t *testing.T) {
	ctx, client, _ := newBucket(t, nil)
	next := "TOO_FEW_REPLICAS"
	err := client.cluster.do(ctx, call{effect: reads}, func(context.Context, *link) error {
		reason := next
		next = "UNREACHABLE"
		return unavailable(reason, "failed")
	})
	if Reason(err) != "TOO_FEW_REPLICAS" {
		t.Errorf("got %v; want the first node's answer", err)
	}
}

func TestANodeWhoseBatchBrokeOffIsDoubted(t *testing.T) {
	ctx, client, _ := newBucket(t, nil)
	var asked []*node
	results := batch[*rejoinpb.PutRequest, *rejoinpb.BatchPutResponse, Written]{
		call: call{effect: writes},
		open: func(_ context.Context, l *link) (stream[*rejoinpb.PutRequest, *rejoinpb.BatchPutResponse], error) {
			asked = append(asked, l.node)
			return nil, errors.New("the connection broke")
		},
	}.run(ctx, client.cluster, []*rejoinpb.PutRequest{{}})
	if !errors.Is(results[0].Err, ErrUnknownOutcome) {
		t.Errorf("the put ended with %v", results[0].Err)
	}
	if len(asked) != 1 || !asked[0].liveness.isDoubted.Load() {
		t.Errorf("%d nodes were asked; there should be one, which is now doubted", len(asked))
	}
}

func TestAnEmptyValueIsNotAMissingOneAndSiblingsAreNotOneValue(t *testing.T) {
	ctx, _, bucket := newBucket(t, nil)
	_, err := bucket.Put(ctx, "k", nil, WithW(3))
	must(t, err)
	read, err := bucket.Get(ctx, "k")
	must(t, err)
	if value, err := read.Value(); value == nil || err != nil {
		t.Errorf("the empty value is %v, %v", value, err)
	}
	_, err = bucket.Put(ctx, "k", []byte("second"), WithW(3))
	must(t, err)
	_, err = bucket.Update(ctx, "k", func([]byte) ([]byte, error) { return []byte("lost"), nil }, nil)
	if !errors.Is(err, ErrSiblings) {
		t.Errorf("an update without a merge function returned %v", err)
	}
}

func TestAnUpdateEndsAlthoughEveryRoundIsOvertaken(t *testing.T) {
	ctx, _, bucket := newBucket(t, nil)
	rounds := 0
	change := func([]byte) ([]byte, error) {
		rounds++
		_, err := bucket.Put(ctx, "k", []byte("rival"), WithW(3))
		return []byte("mine"), err
	}
	first := func(siblings [][]byte) ([]byte, error) { return siblings[0], nil }
	_, err := bucket.UpdateWith(ctx, "k", change, first, UpdateOptions{Timeout: time.Nanosecond})
	if Reason(err) != "CONDITION_FAILED" {
		t.Errorf("an update with default options returned %v", err)
	}
	written, err := bucket.UpdateWith(ctx, "k", change, first, UpdateOptions{Timeout: time.Nanosecond, AllowUnconditional: true})
	must(t, err)
	if rounds != 1+33 || written.Siblings != 2 || !written.IsUnconditional {
		t.Errorf("%d rounds ended with %+v", rounds, written)
	}
}

func TestABadArgumentStoresNothing(t *testing.T) {
	ctx, _, bucket := newBucket(t, nil)
	refused := func(what string, err error) {
		if !errors.Is(err, ErrRefused) {
			t.Errorf("%s returned %v", what, err)
		}
	}
	_, err := bucket.Put(ctx, "k", []byte("a"), WithW(3))
	must(t, err)
	_, err = bucket.Update(ctx, "k", func([]byte) ([]byte, error) { return nil, nil }, nil)
	refused("a change to nil", err)
	_, err = bucket.Put(ctx, "k", []byte("c"), WithTTL(-time.Nanosecond))
	refused("a negative time to live", err)
	_, err = bucket.Put(ctx, "k", []byte("b"), WithW(3))
	must(t, err)
	change := func([]byte) ([]byte, error) { return []byte("fresh"), nil }
	_, err = bucket.Update(ctx, "k", change, func([][]byte) ([]byte, error) { return nil, nil })
	refused("a merge to nil", err)
	read, err := bucket.Get(ctx, "k")
	must(t, err)
	if len(read.Values) != 2 || len(read.Values[0].Data)+len(read.Values[1].Data) != 2 {
		t.Fatalf("the key has %v", read.Values)
	}
	_, err = bucket.Update(ctx, "other", nil, nil)
	refused("an update without a function", err)
}

func TestABatchMayBeLongerThanOneStreamTakes(t *testing.T) {
	ctx, _, bucket := newBucket(t, &rejoinpb.Properties{ValueBytesMax: proto.Uint64(3)})
	var keys []string
	var items []Item
	for number := range 300 {
		keys = append(keys, strconv.Itoa(number))
		items = append(items, Item{Key: keys[number], Value: []byte(keys[number])})
	}
	written := bucket.BatchPut(ctx, append(items, Item{Key: "large", Value: []byte("four")}))
	reads := bucket.BatchGet(ctx, keys)
	for number, key := range keys {
		must(t, errors.Join(written[number].Err, reads[number].Err))
		if value, _ := reads[number].Answer.Value(); string(value) != key {
			t.Errorf("key %s has %q", key, value)
		}
	}
	if !errors.Is(written[300].Err, ErrRefused) {
		t.Errorf("the large value got %v", written[300].Err)
	}
}

func endOf(ctx context.Context, watch *Watch) (err error) {
	for err == nil {
		_, err = watch.Next(ctx)
	}
	return err
}

func TestAWatchEndsWithItsBucket(t *testing.T) {
	ctx, client, bucket := newBucket(t, nil)
	watch, err := bucket.Watch(ctx)
	must(t, err)
	request := &rejoinpb.RemoveBucketRequest{Bucket: bucket.name}
	_, err = client.cluster.seeds[0].link.Load().buckets.Remove(ctx, request, grpc.WaitForReady(true))
	must(t, err)
	if err := endOf(ctx, watch); Reason(err) != "BUCKET_REMOVED" {
		t.Errorf("the watch ended with %v", err)
	}
}

func TestAClosedClientEndsItsWatchesAndSendsNothing(t *testing.T) {
	ctx, client, bucket := newBucket(t, nil)
	watch, err := bucket.Watch(ctx)
	must(t, err)
	client.Close()
	if err := endOf(ctx, watch); err != ErrWatchClosed {
		t.Errorf("the watch ended with %v", err)
	}
	if _, err := bucket.Put(ctx, "k", nil); !errors.Is(err, ErrUnavailable) {
		t.Errorf("a put returned %v", err)
	}
}
