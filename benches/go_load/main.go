// Sends gets and puts through the Go client of Rejoin, etcd or MongoDB, for benches/figures.
//
// Reads one job as JSON from its argument, and prints lines of JSON.
//
// Invariant: once a measurement has begun, only the store's own client repeats a request.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"time"

	etcdversion "go.etcd.io/etcd/api/v3/version"
	mongoversion "go.mongodb.org/mongo-driver/version"
)

const (
	startTimeout = 2 * time.Minute
	startPause   = 200 * time.Millisecond
	// How long a node may take to say whether it leads.
	leaderTimeout = time.Second
	noLeader      = -1
)

type store interface {
	// prepare makes a new cluster ready for puts, and may be repeated.
	prepare(ctx context.Context) error
	get(ctx context.Context, key string) ([]byte, error)
	put(ctx context.Context, key string, value []byte) error
	isLeader(ctx context.Context, node string) bool
}

type job struct {
	Mode, Store         string
	Nodes, Values       []string
	Keys, Clients, Rate int
	Seconds, Deadline   float64
	WarmUp, Election    float64
	// Applications is the number of separate clients, which share the requests; by default one.
	Applications int
	// AllKinds adds scans, a change feed, increments and deletes to Rejoin's schedule.
	AllKinds bool
	// WriteTokens gives Rejoin's buckets that property.
	WriteTokens bool

	store store
}

func main() {
	var j job
	if len(os.Args) != 2 {
		log.Fatal("benches/figures runs this program, with a job as its argument")
	}
	check(json.Unmarshal([]byte(os.Args[1]), &j))
	if j.Mode == "versions" {
		report(map[string]string{"etcd": etcdversion.Version, "MongoDB": mongoversion.Driver})
		return
	}
	connect := map[string]func(context.Context, []string, int) (store, error){
		"Rejoin": j.connectRejoin, "etcd": connectEtcd, "MongoDB": connectMongo,
	}[j.Store]
	j.patiently(func(ctx context.Context) (err error) {
		j.store, err = connect(ctx, j.Nodes, max(j.Applications, 1))
		return err
	})
	// Keys differ between runs of the mode "insert".
	firstNewKey := int(time.Now().UnixMicro())
	switch j.Mode {
	case "fill":
		j.fill()
	case "schedule":
		j.fill()
		j.openLoop()
	case "get":
		j.closedLoop(func(ctx context.Context, _ int) error { return j.get(ctx, rand.N(j.Keys)) })
	case "put":
		j.closedLoop(func(ctx context.Context, number int) error { return j.put(ctx, number%j.Keys) })
	case "insert":
		j.closedLoop(func(ctx context.Context, number int) error { return j.put(ctx, firstNewKey+number) })
	default:
		log.Fatalf("unknown mode %q", j.Mode)
	}
}

func (j *job) get(ctx context.Context, key int) error {
	value, err := j.store.get(ctx, keyName(key))
	if err == nil && len(value) != len(j.Values[0]) {
		return fmt.Errorf("a get returned %d bytes", len(value))
	}
	return err
}

func (j *job) put(ctx context.Context, key int) error {
	return j.store.put(ctx, keyName(key), []byte(j.Values[rand.N(len(j.Values))]))
}

func (j *job) fill() {
	j.patiently(j.store.prepare)
	j.eachClient(func(client int) {
		for key := client; key < j.Keys; key += j.Clients {
			j.patiently(func(ctx context.Context) error { return j.put(ctx, key) })
		}
	})
}

// leader returns the index of the node that leads, without asking the one that is excepted.
func (j *job) leader(except int) int {
	for index, node := range j.Nodes {
		ctx, cancel := context.WithTimeout(context.Background(), leaderTimeout)
		leads := index != except && j.store.isLeader(ctx, node)
		cancel()
		if leads {
			return index
		}
	}
	return noLeader
}

// patiently repeats a step while the cluster starts.
func (j *job) patiently(step func(context.Context) error) {
	for end := time.Now().Add(startTimeout); ; time.Sleep(startPause) {
		if err := j.request(time.Now(), step); err == nil || time.Now().After(end) {
			check(err)
			return
		}
	}
}

func (j *job) request(due time.Time, send func(context.Context) error) error {
	ctx, cancel := context.WithDeadline(context.Background(), due.Add(duration(j.Deadline)))
	defer cancel()
	return send(ctx)
}

// connectEach makes so many separate clients.
func connectEach[T any](count int, connect func() (T, error)) ([]T, error) {
	clients := make([]T, count)
	for index := range clients {
		var err error
		if clients[index], err = connect(); err != nil {
			return nil, err
		}
	}
	return clients, nil
}

func anyOf[T any](clients []T) T {
	return clients[rand.N(len(clients))]
}

func keyName(key int) string {
	return fmt.Sprintf("key-%08d", key)
}

func duration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second))
}

func report(line any) {
	check(json.NewEncoder(os.Stdout).Encode(line))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
