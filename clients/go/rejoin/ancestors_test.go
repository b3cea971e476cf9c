// A merge without its ancestor, against the cluster that `cluster.py --tls` has started.

package rejoin

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestValuesWhoseAncestorIsLostStaySiblings(t *testing.T) {
	ctx, _, carts := newBucket(t, &rejoinpb.Properties{
		N: proto.Uint32(1), Resolver: &rejoinpb.Binding{Plugin: "shopping-cart"},
		Edits: proto.Bool(false), Ancestors: proto.Uint32(2), MergeOnPut: proto.Bool(false),
	})
	// One writer gets further ahead of the other than the bucket retains ancestors.
	empty := []byte(`{"items":{}}`)
	first, err := carts.Put(ctx, "k", []byte(`{"items":{"milk":1}}`))
	must(t, err)
	for range 3 {
		read, err := carts.Get(ctx, "k")
		must(t, err)
		_, err = carts.Put(ctx, "k", empty, WithCausalContext(read.Context))
		must(t, err)
	}
	_, err = carts.Put(ctx, "k", []byte(`{"items":{"jam":1,"milk":1}}`), WithCausalContext(first.Context))
	must(t, err)

	read, err := carts.Get(ctx, "k")
	must(t, err)
	if len(read.Values) != 2 {
		t.Errorf("the get returned %d values instead of both siblings", len(read.Values))
	}
}
