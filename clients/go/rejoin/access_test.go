// EnsureBucket for callers who may not create buckets, against the cluster that `cluster.py --tls` has started.

package rejoin

import (
	"crypto/tls"
	"os"
	"strings"
	"testing"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestEnsureBucketNeedsOnlyARoleInAnExistingBucket(t *testing.T) {
	ctx, admin, invisible := newBucket(t, nil)
	existing := "app-" + invisible.name
	properties := &rejoinpb.Properties{Type: "counter"}
	for range 2 {
		must(t, admin.EnsureBucket(ctx, existing, properties))
	}
	for _, variable := range []string{"REJOIN_READER_TOKEN", "REJOIN_WRITER_TOKEN"} {
		config := admin.cluster.config
		config.TLS = &tls.Config{RootCAs: config.TLS.RootCAs}
		config.Token = os.Getenv(variable)
		client, err := Connect(ctx, config)
		must(t, err)
		t.Cleanup(client.Close)

		must(t, client.EnsureBucket(ctx, existing, properties))
		for name, cause := range map[string]string{"app-absent": "no bucket app-absent", invisible.name: "admin"} {
			err := client.EnsureBucket(ctx, name, properties)
			if Reason(err) != "NOT_PERMITTED" || !strings.Contains(err.Error(), cause) {
				t.Errorf("%s with %s: got %v; want the refusal of the creation", name, variable, err)
			}
		}
	}
}
