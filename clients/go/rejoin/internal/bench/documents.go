//go:build unix

// The CPU time of opening and saving 200 KB, over that of a get or an apply with encoding/json.

package main

import (
	"encoding/json"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin"
	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	documentBytes  = 200_000
	documentCalls  = 4
	documentRounds = 5
)

type list[Item any] struct {
	Title string `json:"title"`
	Items []Item `json:"items"`
}

type task struct {
	Name string    `json:"name"`
	ID   int       `json:"id"`
	Done bool      `json:"done"`
	At   time.Time `json:"at"`
}

func measureDocuments(client *rejoin.Client) {
	check(client.CreateBucket(ctx, "documents", &rejoinpb.Properties{Edits: proto.Bool(true)}))
	bucket := client.Bucket("documents")
	measureList(bucket, "text", func(n int) string { return fmt.Sprint(n, strings.Repeat(" a line of \"prose\"\n", 50)) })
	measureList(bucket, "small objects", func(n int) task { return task{Name: fmt.Sprint("task ", n), ID: n, At: time.Unix(int64(n), 0).UTC()} })
	measureList(bucket, "floats", func(n int) float64 { return math.Sqrt(float64(n)) })
	measureList(bucket, "64-bit ids", func(n int) int64 { return 1<<62 + int64(n) })
}

// measureList changes one item in the middle with each save.
func measureList[Item any](bucket *rejoin.Bucket, name string, item func(int) Item) {
	document := list[Item]{Title: name}
	for size := 0; size < documentBytes; {
		document.Items = append(document.Items, item(len(document.Items)))
		size += len(encode(document.Items[len(document.Items)-1])) + 1
	}
	middle, next := len(document.Items)/2, len(document.Items)
	fresh := func() Item {
		next++
		return item(next)
	}
	measure(bucket, name+", typed", encode(document), func(value *list[Item]) { value.Items[middle] = fresh() })
	measure(bucket, name+", untyped", encode(document), func(value *map[string]any) { (*value)["items"].([]any)[middle] = fresh() })
}

func measure[T any](bucket *rejoin.Bucket, key string, document []byte, change func(*T)) {
	_, err := bucket.Put(ctx, key, document)
	check(err)
	var (
		opened  *rejoin.Document[T]
		value   T
		stored  []byte
		context rejoin.CausalContext
	)
	take := func(document []byte, with rejoin.CausalContext) {
		value, stored, context = *new(T), document, with
		check(json.Unmarshal(stored, &value))
	}
	var opening, saving []float64
	for range documentRounds {
		get := cpuUsOf(func() {
			read, err := bucket.Get(ctx, key)
			check(err)
			take(read.Values[0].Data, read.Context)
		})
		apply := cpuUsOf(func() {
			change(&value)
			operation := fmt.Appendf(nil, `{"from":%s,"to":%s}`, stored, encode(value))
			applied, err := bucket.Apply(ctx, key, operation, rejoin.WithCausalContext(context))
			check(err)
			take(applied.View, applied.Context)
		})
		open := cpuUsOf(func() {
			opened, err = rejoin.OpenAs[T](ctx, bucket, key)
			check(err)
		})
		save := cpuUsOf(func() {
			change(&opened.Value)
			check(opened.Save(ctx))
		})
		opening, saving = append(opening, open/get), append(saving, save/apply)
	}
	slices.Sort(opening)
	slices.Sort(saving)
	fmt.Printf("%s: open %.1f times a get, save %.1f times an apply\n", key, opening[documentRounds/2], saving[documentRounds/2])
}

func cpuUsOf(call func()) float64 {
	runtime.GC()
	start := cpuUs()
	for range documentCalls {
		call()
	}
	return float64(cpuUs() - start)
}

func encode(value any) []byte {
	encoded, err := json.Marshal(value)
	check(err)
	return encoded
}
