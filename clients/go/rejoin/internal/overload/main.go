// Overload sends the loads of benches/overload with plain gRPC, and prints what became of the requests as JSON.
//
// Invariant: no request is repeated, and only those that began after the warm-up are counted.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	// Enough for 1,500 callers at 48 a connection, and a multiple of three nodes.
	connections = 48
	valueBytes  = 1024
	warmUp      = time.Second
)

var (
	nodes    = flag.String("nodes", "", "addresses, separated by commas")
	bucket   = flag.String("bucket", "", "the bucket")
	method   = flag.String("method", "put", "put, get, or scan for the first page of the whole bucket")
	keys     = flag.Int("keys", 0, "the number of keys; 0 for a new key each time")
	callers  = flag.Int("callers", 1, "callers that each wait for an answer before they go on")
	rate     = flag.Float64("rate", 0, "requests a second on a fixed schedule, instead of callers")
	deadline = flag.Duration("deadline", 5*time.Second, "of each request")
	duration = flag.Duration("duration", 5*time.Second, "of the measurement")
)

type load struct {
	stubs  []rejoinpb.KvClient
	value  []byte
	begins time.Time
	sent   atomic.Int64

	mutex     sync.Mutex
	latencies map[string][]time.Duration
}

func main() {
	flag.Parse()
	l := load{value: make([]byte, valueBytes), latencies: map[string][]time.Duration{}}
	_, err := rand.Read(l.value)
	check(err)
	addresses := strings.Split(*nodes, ",")
	for index := range connections {
		connection, err := grpc.NewClient(addresses[index%len(addresses)], grpc.WithTransportCredentials(insecure.NewCredentials()))
		check(err)
		connection.Connect()
		l.stubs = append(l.stubs, rejoinpb.NewKvClient(connection))
	}
	l.begins = time.Now().Add(warmUp)
	l.run(l.begins.Add(*duration))
	l.report()
}

func (l *load) run(end time.Time) {
	var running sync.WaitGroup
	defer running.Wait()
	start := func(work func()) {
		running.Add(1)
		go func() {
			defer running.Done()
			work()
		}()
	}
	if *rate > 0 {
		for due := time.Now(); due.Before(end); due = due.Add(time.Duration(float64(time.Second) / *rate)) {
			time.Sleep(time.Until(due))
			start(func() { l.request(due) })
		}
		return
	}
	for range *callers {
		start(func() {
			for now := time.Now(); now.Before(end); now = time.Now() {
				l.request(now)
			}
		})
	}
}

func (l *load) request(due time.Time) {
	ctx, cancel := context.WithDeadline(context.Background(), due.Add(*deadline))
	defer cancel()
	outcome := outcomeOf(l.send(ctx, l.sent.Add(1)))
	latency := time.Since(due)
	if due.After(l.begins) {
		l.mutex.Lock()
		defer l.mutex.Unlock()
		l.latencies[outcome] = append(l.latencies[outcome], latency)
	}
}

func (l *load) send(ctx context.Context, number int64) (err error) {
	stub := l.stubs[number%connections]
	key := fmt.Appendf(nil, "%d-%d", l.begins.UnixMilli(), number)
	if *keys > 0 {
		key = fmt.Appendf(nil, "key-%d", number%int64(*keys))
	}
	switch *method {
	case "put":
		_, err = stub.Put(ctx, &rejoinpb.PutRequest{Bucket: *bucket, Key: key, Value: l.value})
	case "get":
		_, err = stub.Get(ctx, &rejoinpb.GetRequest{Bucket: *bucket, Key: key})
	case "scan":
		_, err = stub.Scan(ctx, &rejoinpb.ScanRequest{Bucket: *bucket})
	default:
		log.Fatalf("unknown method %q", *method)
	}
	return err
}

func outcomeOf(err error) string {
	if err == nil {
		return "ok"
	}
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.Metadata["outcome"] == "not-stored" {
			return "refused"
		}
	}
	return "unknown"
}

func (l *load) report() {
	figures := map[string]float64{}
	for _, outcome := range []string{"ok", "refused", "unknown"} {
		latencies := l.latencies[outcome]
		slices.Sort(latencies)
		figures[outcome] = float64(len(latencies)) / duration.Seconds()
		figures[outcome+"_ms"] = 0
		if len(latencies) > 0 {
			figures[outcome+"_ms"] = latencies[len(latencies)/2].Seconds() * 1000
		}
	}
	check(json.NewEncoder(os.Stdout).Encode(figures))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
