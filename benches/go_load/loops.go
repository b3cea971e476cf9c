// The two ways to pace a load: by the answers, or by the clock.

package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

type sample struct {
	Kind    string  `json:"kind"`
	Due     float64 `json:"due"`
	Seconds float64 `json:"seconds"`
	Error   string  `json:"error"`
}

// closedLoop reports the number of operations of the warm-up, and then that of the measurement. None may fail.
func (j *job) closedLoop(operation func(ctx context.Context, number int) error) {
	var count atomic.Int64
	for _, length := range []time.Duration{duration(j.WarmUp), duration(j.Seconds)} {
		before := count.Load()
		end := time.Now().Add(length)
		j.eachClient(func(int) {
			for time.Now().Before(end) {
				check(j.request(time.Now(), func(ctx context.Context) error { return operation(ctx, int(count.Add(1))) }))
			}
		})
		report(count.Load() - before)
	}
}

// openLoop warms up for a second. A second into the measurement it reports the leader, which is the cue for a fault.
// At the end it reports the samples, and which other node leads by then. The deadline bounds the requests in flight.
func (j *job) openLoop() {
	samples := make([]sample, j.Rate+int(j.Seconds*float64(j.Rate)))
	start := time.Now().Add(time.Second)
	leader := make(chan int)
	time.AfterFunc(2*time.Second, func() {
		index := j.leader(noLeader)
		report(index)
		leader <- index
	})
	var requests sync.WaitGroup
	for number := range samples {
		s := &samples[number]
		s.Due = float64(number-j.Rate) / float64(j.Rate)
		due := start.Add(duration(s.Due))
		time.Sleep(time.Until(due))
		requests.Add(1)
		go func() {
			defer requests.Done()
			err := j.request(due, func(ctx context.Context) error {
				if number%2 == 0 {
					s.Kind = "get"
					return j.get(ctx, rand.N(j.Keys))
				}
				s.Kind = "put"
				return j.put(ctx, number/2%j.Keys)
			})
			s.Seconds = time.Since(due).Seconds()
			if err != nil {
				s.Error = err.Error()
			}
		}()
	}
	requests.Wait()
	former := <-leader
	successor := j.leader(former)
	for end := time.Now().Add(duration(j.Election)); former != noLeader && successor == noLeader && time.Now().Before(end); {
		time.Sleep(startPause)
		successor = j.leader(former)
	}
	report(samples[j.Rate:])
	report(successor)
}

func (j *job) eachClient(work func(client int)) {
	var clients sync.WaitGroup
	for client := range j.Clients {
		clients.Add(1)
		go func() {
			defer clients.Done()
			work(client)
		}()
	}
	clients.Wait()
}
