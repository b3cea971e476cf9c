// The warnings of gets, against the cluster that `cluster.py --tls` has started.

package rejoin

import (
	"log"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestTheWarningsOfAGetAreLogged(t *testing.T) {
	ctx, client, carts := newBucket(t, &rejoinpb.Properties{
		N: proto.Uint32(1), Resolver: &rejoinpb.Binding{Plugin: "shopping-cart"},
		Ancestors: proto.Uint32(2), MergeOnPut: proto.Bool(false),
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

	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	_, err = carts.Get(ctx, "k")
	must(t, err)
	must(t, carts.BatchGet(ctx, []string{"k", "missing"})[0].Err)
	_, err = client.Session().Bucket(carts.name).Get(ctx, "k")
	must(t, err)
	_, err = carts.Update(ctx, "k", func([]byte) ([]byte, error) { return empty, nil }, nil)
	must(t, err)
	warning := regexp.MustCompile("WARN rejoin: .*ancestor.* bucket=" + carts.name + " key=k\n")
	if found := len(warning.FindAllString(logged.String(), -1)); found != 4 {
		t.Errorf("the log has %d warnings for 4 gets: %q", found, logged.String())
	}
}
