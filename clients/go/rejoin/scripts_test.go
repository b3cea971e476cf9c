// Scripts and their warnings, against the cluster that `cluster.py --tls` has started.

package rejoin

import (
	"context"
	"log"
	"os"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestAnUnlawfulScriptIsPushedWithWarningsAndBoundOnlyOnRequest(t *testing.T) {
	ctx, client, plain := newBucket(t, nil)
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)

	const source = `
		export const examples = [{ items: [1] }, { items: [2] }];
		export const upgrade = (value) => value;
		export const merge = (a, b) => ({ items: [...a.items, ...b.items] });`
	plugin, err := client.PushScript(ctx, "append.js", []byte(source))
	must(t, err)
	expect(t, "[append 1.0.0 0]")([]any{plugin.Name, plugin.Version, plugin.LawCheck.Grade}, nil)
	if !regexp.MustCompile("WARN rejoin: `upgrade` changes none of the examples.* plugin=append").MatchString(logged.String()) {
		t.Errorf("the log has no warning about the push: %q", logged.String())
	}

	name := plain.name + "-script"
	properties := &rejoinpb.Properties{Resolver: &rejoinpb.Binding{Plugin: plugin.Digest}}
	expect(t, "UNLAWFUL_RESOLVER")(nil, client.CreateBucket(ctx, name, properties))
	creation := call{effect: writes, kind: kind{name, "Create"}, timeout: uploadTimeout}
	must(t, client.cluster.do(ctx, creation, func(ctx context.Context, l *link) error {
		_, err := l.buckets.Create(ctx, &rejoinpb.CreateBucketRequest{Bucket: name, Properties: properties, AllowUnlawful: true})
		return err
	}))
	wasteful := &rejoinpb.Properties{Resolver: &rejoinpb.Binding{Plugin: "max"}, Ancestors: proto.Uint32(2)}
	must(t, client.CreateBucket(ctx, name+"-max", wasteful))
	if !regexp.MustCompile("WARN rejoin: .*ignores them.* bucket=" + name + "-max").MatchString(logged.String()) {
		t.Errorf("the log has no warning about the binding: %q", logged.String())
	}
	written, err := client.Bucket(name).Put(ctx, "k", []byte(`{"items": [], "title": "new"}`))
	must(t, err)
	if !strings.Contains(strings.Join(written.Warnings, ""), "title") {
		t.Errorf("the put has no warning about its unknown field: %q", written.Warnings)
	}
}

func TestAForcedDeleteSkipsTheValidator(t *testing.T) {
	ctx, client, plain := newBucket(t, nil)
	source, err := os.ReadFile("../../conformance/keep.js")
	must(t, err)
	plugin, err := client.PushScript(ctx, "keep.js", source)
	must(t, err)
	kept := client.Bucket(plain.name + "-kept")
	must(t, client.CreateBucket(ctx, kept.name, &rejoinpb.Properties{Validator: &rejoinpb.Binding{Plugin: plugin.Digest}}))
	_, err = kept.Put(ctx, "k", []byte("1"))
	must(t, err)
	expect(t, "REFUSED_BY_VALIDATOR")(kept.Delete(ctx, "k"))
	deleted, err := kept.ForceDelete(ctx, "k")
	expect(t, "0")(deleted.Survivors, err)
}

func TestEnsureBucketFailsForAMissingRuleAndWarnsOfOtherDifferences(t *testing.T) {
	ctx, client, counters := newBucket(t, &rejoinpb.Properties{Type: "counter"})
	source, err := os.ReadFile("../../conformance/keep.js")
	must(t, err)
	name := counters.name + "-rule"
	push := func(message string) {
		_, err := client.PushScript(ctx, name+".js", []byte(strings.Replace(string(source), "kept", name+message, 1)))
		must(t, err)
	}
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	ensure := func(bucket string, properties *rejoinpb.Properties, kept string) {
		t.Helper()
		logged.Reset()
		must(t, client.EnsureBucket(ctx, bucket, properties))
		_, rest, _ := strings.Cut(logged.String(), "keeps its own ")
		if got, _, _ := strings.Cut(rest, "; to change a bucket, use `rejoin deploy`"); got != kept {
			t.Errorf("%v: the log has %q; want the differences %q", properties, logged.String(), kept)
		}
	}
	two, no := uint32(2), false
	ensure(counters.name, &rejoinpb.Properties{Type: "counter", Exact: &no}, "")
	ensure(counters.name, &rejoinpb.Properties{Type: "counter", N: &two}, "n")

	ruled := &rejoinpb.Properties{Validator: &rejoinpb.Binding{Plugin: name}}
	push("first")
	ensure(name, ruled, "")
	ensure(name, ruled, "")
	push("second")
	ensure(name, ruled, "validator")

	for lacking, properties := range map[string]*rejoinpb.Properties{
		"type":      {Type: "set"},
		"exact":     {Type: "counter", Exact: proto.Bool(true)},
		"edits":     {Edits: proto.Bool(true)},
		"resolver":  {Resolver: &rejoinpb.Binding{Plugin: "max"}},
		"validator": ruled,
	} {
		err := client.EnsureBucket(ctx, counters.name, properties)
		if Reason(err) != "BUCKET_DIFFERS" || !strings.Contains(err.Error(), "requested "+lacking+";") {
			t.Errorf("a bucket without its %s: got %v", lacking, err)
		}
	}
}
