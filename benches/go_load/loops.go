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
// At the end it reports the samples, and which other node leads by then.
func (j *job) openLoop() {
	var extras []func(*job, time.Time) []sample
	if store, isRejoin := j.store.(*rejoinStore); isRejoin && j.AllKinds {
		j.patiently(store.prepareCounters)
		extras = append(extras, store.readBeside, store.writeBeside)
	}
	start := time.Now().Add(time.Second)
	leader := make(chan int)
	time.AfterFunc(2*time.Second, func() {
		index := j.leader(noLeader)
		report(index)
		leader <- index
	})
	others := make(chan []sample)
	for _, extra := range extras {
		go func() { others <- extra(j, start) }()
	}
	samples := j.schedule(start, j.Rate, func(ctx context.Context, number int) (string, error) {
		if number%2 == 0 {
			return "get", j.get(ctx, rand.N(j.Keys))
		}
		return "put", j.put(ctx, number/2%j.Keys)
	})
	for range extras {
		samples = append(samples, <-others...)
	}
	former := <-leader
	successor := j.leader(former)
	for end := time.Now().Add(duration(j.Election)); former != noLeader && successor == noLeader && time.Now().Before(end); {
		time.Sleep(startPause)
		successor = j.leader(former)
	}
	report(samples)
	report(successor)
}

// schedule sends requests at a fixed rate from a second before the start, and returns the samples from the start on.
// The deadline bounds the requests in flight.
func (j *job) schedule(start time.Time, rate int, send func(ctx context.Context, number int) (string, error)) []sample {
	samples := make([]sample, rate+int(j.Seconds*float64(rate)))
	var requests sync.WaitGroup
	for number := range samples {
		s := &samples[number]
		s.Due = float64(number-rate) / float64(rate)
		due := start.Add(duration(s.Due))
		time.Sleep(time.Until(due))
		requests.Add(1)
		go func() {
			defer requests.Done()
			err := j.request(due, func(ctx context.Context) (err error) {
				s.Kind, err = send(ctx, number)
				return err
			})
			s.Seconds = time.Since(due).Seconds()
			if err != nil {
				s.Error = err.Error()
			}
		}()
	}
	requests.Wait()
	return samples[rate:]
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
