//go:build unix

// Bench prints the client's CPU time per get, without and with pipelining, and what open documents cost.
// `check --bench` runs it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"rejoin.example/rejoin.git/clients/go/rejoin"
)

const (
	callers = 64
	calls   = 30
	rounds  = 7
)

var ctx = context.Background()

func main() {
	nodes := strings.Split(os.Getenv("REJOIN_NODES"), ",")
	unary, err := rejoin.Connect(ctx, rejoin.Config{Nodes: nodes, DisablePipelining: true})
	check(err)
	shared, err := rejoin.Connect(ctx, rejoin.Config{Nodes: nodes})
	check(err)
	check(unary.CreateBucket(ctx, "bench", nil))
	for caller := range callers {
		_, err := unary.Bucket("bench").Put(ctx, strconv.Itoa(caller), make([]byte, 1024))
		check(err)
	}
	var costs [2][rounds]int64
	for round := range rounds {
		costs[0][round] = cpuUsPerGet(unary.Bucket("bench"))
		costs[1][round] = cpuUsPerGet(shared.Bucket("bench"))
	}
	for index, name := range []string{"unary", "pipelined"} {
		sorted := costs[index][:]
		slices.Sort(sorted)
		fmt.Printf("%s: %d us per get (%d to %d)\n", name, sorted[rounds/2], sorted[0], sorted[rounds-1])
	}
	measureDocuments(shared)
}

func cpuUsPerGet(bucket *rejoin.Bucket) int64 {
	start := cpuUs()
	var running sync.WaitGroup
	running.Add(callers)
	for caller := range callers {
		go func() {
			defer running.Done()
			for range calls {
				_, err := bucket.Get(ctx, strconv.Itoa(caller))
				check(err)
			}
		}()
	}
	running.Wait()
	return (cpuUs() - start) / (callers * calls)
}

func cpuUs() int64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return (usage.Utime.Nano() + usage.Stime.Nano()) / 1000
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
