// What only Rejoin's load writes beside its puts: increments of plain counters, and deletes.

package main

import (
	"context"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin"
	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	// How many of each a second.
	counterRate = 50
	// Enough increments to reach every node.
	loadingIncrements = 32
)

// prepareCounters creates their bucket, and makes the nodes load its type. It may be repeated.
func (s *rejoinStore) prepareCounters(ctx context.Context) error {
	err := s.clients[0].EnsureBucket(ctx, "counters", &rejoinpb.Properties{Type: "counter", WriteTokens: s.writeTokens})
	for number := 0; number < loadingIncrements && err == nil; number++ {
		_, err = s.counters().Increment(ctx, keyName(number), 1)
	}
	return err
}

// writeBeside increments one counter after another, and deletes each a second later, until the measurement ends.
func (s *rejoinStore) writeBeside(j *job, start time.Time) []sample {
	return j.schedule(start, 2*counterRate, func(ctx context.Context, number int) (string, error) {
		if number%2 == 0 {
			_, err := s.counters().Increment(ctx, keyName(counterRate+number/2), 1)
			return "increment", err
		}
		_, err := anyOf(s.clients).Bucket("counters").Delete(ctx, keyName(number/2))
		return "delete", err
	})
}

func (s *rejoinStore) counters() rejoin.Counter {
	return anyOf(s.clients).Counter("counters")
}
