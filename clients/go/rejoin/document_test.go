// What the conformance script cannot ask of documents.

package rejoin

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestWhatAStructRoundsDropsOrAddsIsNoChange(t *testing.T) {
	type item struct{ Price float64 }
	type known struct {
		Items      []item
		Set, Unset int
	}
	ctx, _, bucket := newBucket(t, &rejoinpb.Properties{Edits: proto.Bool(true)})
	const first = `{"Note":"x","Price":0.1234567890123456789012}`
	_, err := bucket.Put(ctx, "k", []byte(`{"Items":[`+first+`],"Other":1}`))
	must(t, err)
	document, err := OpenAs[known](ctx, bucket, "k")
	must(t, err)
	document.Value.Items = append(document.Value.Items, item{2})
	must(t, document.Save(ctx, WithOmitValue()))
	document.Value.Set = 1
	must(t, document.Save(ctx))
	read, err := bucket.Get(ctx, "k")
	must(t, err)
	expect(t, `{"Items":[`+first+`,{"Price":2}],"Other":1,"Set":1}`)(string(read.Values[0].Data), nil)
}

func TestSettlingKeepsWhatTheTypeLacks(t *testing.T) {
	type known struct{ Size int }
	ctx, _, bucket := newBucket(t, &rejoinpb.Properties{Edits: proto.Bool(true), W: proto.Uint32(3)})
	_, err := bucket.Put(ctx, "k", []byte(`{"Size":0,"id":9007199254740993}`))
	must(t, err)
	var documents [2]*Document[known]
	for index := range documents {
		documents[index], err = OpenAs[known](ctx, bucket, "k")
		must(t, err)
	}
	for index, document := range documents {
		document.Value.Size = index + 1
		must(t, document.Save(ctx))
	}
	first := documents[0]
	must(t, first.Reload(ctx))
	expect(t, "[{2} {1}]")(first.Siblings, nil)
	first.Value = first.Siblings[1]
	must(t, first.Settle(ctx))
	read, err := bucket.Get(ctx, "k")
	must(t, err)
	expect(t, `{"Size":1,"id":9007199254740993} 1`)(fmt.Sprintf("%s %d", read.Values[0].Data, len(read.Values)), nil)
}

func TestANilSliceMergesAsAnEmptyList(t *testing.T) {
	type list struct {
		Title string     `json:"title"`
		Items []formItem `json:"items"`
	}
	ctx, client, plain := newBucket(t, nil)
	source, err := os.ReadFile("../../conformance/documents.js")
	must(t, err)
	plugin, err := client.PushScript(ctx, "documents.js", source)
	must(t, err)
	bucket := client.Bucket(plain.name + "-lists")
	must(t, client.CreateBucket(ctx, bucket.name, &rejoinpb.Properties{
		Edits: proto.Bool(true), W: proto.Uint32(3), Resolver: &rejoinpb.Binding{Plugin: plugin.Digest},
	}))
	// concurrently returns the ids that the last writer is shown.
	concurrently := func(key string, changes ...func(*list)) (ids []int, err error) {
		documents := make([]*Document[list], len(changes))
		for index := range documents {
			documents[index], err = OpenAs[list](ctx, bucket, key)
			must(t, err)
		}
		for index, document := range documents {
			changes[index](&document.Value)
			must(t, document.Save(ctx))
		}
		for _, item := range documents[len(documents)-1].Value.Items {
			ids = append(ids, item.ID)
		}
		slices.Sort(ids)
		return ids, nil
	}
	add := func(id int) func(*list) {
		return func(value *list) { value.Items = append(value.Items, formItem{ID: id}) }
	}
	retitle, empty := func(value *list) { value.Title = "t" }, func(value *list) { value.Items = nil }
	expect(t, "[1 2]")(concurrently("new", add(1), add(2), retitle))
	expect(t, "[3]")(concurrently("new", add(3), empty))
	expect(t, "[]")(concurrently("old", retitle))
	expect(t, "[1 2]")(concurrently("old", add(1), add(2)))

	deleted, err := OpenAs[list](ctx, bucket, "old")
	must(t, err)
	must(t, deleted.Delete(ctx))
	add(4)(&deleted.Value)
	must(t, deleted.Save(ctx))
	expect(t, "[4]")(concurrently("old", retitle))
}

func TestAnUpdateWorksWithAWrongDescription(t *testing.T) {
	for name, edits := range map[string]bool{"edits": true, "plain": false} {
		t.Run(name, func(t *testing.T) {
			ctx, _, bucket := newBucket(t, &rejoinpb.Properties{Edits: &edits})
			_, err := bucket.Put(ctx, "k", []byte(`{"a":1}`))
			must(t, err)
			bucket.cluster.descriptions.remember(bucket.name, description{isKnown: true, mergesEdits: !edits, until: time.Now().Add(time.Hour)})
			_, err = bucket.Update(ctx, "k", func([]byte) ([]byte, error) { return []byte(`{"b":1}`), nil }, nil)
			must(t, err)
			read, err := bucket.Get(ctx, "k")
			must(t, err)
			expect(t, `{"b":1}`)(string(read.Values[0].Data), nil)
		})
	}
}

type mail struct {
	Tags   []string       `json:"tags,omitempty"`
	Limits map[string]int `json:"limits"`
}

func (m *mail) UnmarshalJSON(document []byte) error {
	type plain mail
	read := plain{Tags: []string{"a", "b"}}
	err := json.Unmarshal(document, &read)
	if read.Limits == nil {
		read.Limits = map[string]int{"a": 1, "b": 2}
	}
	*m = mail(read)
	return err
}

func TestARemovedDefaultMemberStaysRemovedBesideAConcurrentAddition(t *testing.T) {
	ctx, client, plain := newBucket(t, nil)
	plugin, err := client.PushScript(ctx, "mail.js", []byte(`import { record, each, union, latest } from "rejoin";
		export const merge = record({ tags: union, limits: each(latest) }, latest);`))
	must(t, err)
	bucket := client.Bucket(plain.name + "-mail")
	must(t, client.CreateBucket(ctx, bucket.name, &rejoinpb.Properties{
		Edits: proto.Bool(true), W: proto.Uint32(3), Resolver: &rejoinpb.Binding{Plugin: plugin.Digest},
	}))
	for key, first := range map[string]int{"removal first": 0, "addition first": 1} {
		_, err = bucket.Put(ctx, key, []byte(`{"title":"t"}`))
		must(t, err)
		var documents [2]*Document[mail]
		for index := range documents {
			documents[index], err = OpenAs[mail](ctx, bucket, key)
			must(t, err)
		}
		remover, adder := &documents[0].Value, &documents[1].Value
		remover.Tags = remover.Tags[1:]
		delete(remover.Limits, "a")
		adder.Tags = append(adder.Tags, "c")
		adder.Limits["c"] = 3
		must(t, documents[first].Save(ctx))
		must(t, documents[1-first].Save(ctx))
		merged, err := OpenAs[mail](ctx, bucket, key)
		must(t, err)
		slices.Sort(merged.Value.Tags)
		expect(t, "{[b c] map[b:2 c:3]}")(merged.Value, nil)
	}
}

func TestAnEmptiedListIsNamedWithItsDefaultAlthoughTheTypeOmitsIt(t *testing.T) {
	found := findDefaults[mail](`{}`, `{"tags":[]}`, parseLayout(`{"fields":{"tags":"set"}}`))
	expect(t, `[{"path":["tags"],"default":["a","b"]}]`)(found, nil)
}
