// The requests for buckets that merge edits.

package main

import (
	"encoding/json"
	"maps"
	"sync"

	"rejoin.example/rejoin.git/clients/go/rejoin"
)

type document = rejoin.Document[map[string]any]

var documents sync.Map

func open(bucket *rejoin.Bucket, r request) reply {
	opened, err := bucket.Open(ctx, string(r.Key))
	if err != nil {
		return outcome(nil, err)
	}
	documents.Store(r.Document, opened)
	return ofDocument(opened)
}

func edit(r request) reply {
	stored, _ := documents.Load(r.Document)
	if typed, isModel := stored.(*openModel); isModel {
		return typed.edit(r)
	}
	d := stored.(*document)
	maps.Copy(d.Value, r.Set)
	for _, name := range r.Remove {
		delete(d.Value, name)
	}
	var err error
	switch r.Method {
	case "save":
		err = d.Save(ctx, writeOptions(r)...)
	case "settle":
		err = d.Settle(ctx, writeOptions(r)...)
	case "reload":
		err = d.Reload(ctx)
	case "delete":
		err = d.Delete(ctx)
	}
	return outcome(ofDocument(d), err)
}

func plusOneIn(field string) rejoin.ChangeFunc {
	return func(value []byte) ([]byte, error) {
		counts := map[string]int{}
		if err := json.Unmarshal(value, &counts); value != nil && err != nil {
			return nil, err
		}
		counts[field]++
		return json.Marshal(counts)
	}
}

func ofDocument[T any](d *rejoin.Document[T]) reply {
	return reply{"view": d.Value, "siblings": len(d.Siblings), "warned": len(d.Warnings) > 0}
}
