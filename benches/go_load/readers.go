// What only Rejoin's load reads beside its gets: scans, and a consumer of the change feed.

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin"
)

const (
	scanKeys = 10
	// How many of each a second.
	scanRate = 50
	markRate = 10
	// How long the consumer may take after the last mark, before those that it lacks count as failed.
	feedPatience = 20 * time.Second
)

// readBeside scans, and follows the puts of a second bucket, until the measurement ends. A sample of the feed is the
// time from a put's acknowledgement to its arrival.
func (s *rejoinStore) readBeside(j *job, start time.Time) []sample {
	var scans []sample
	done := make(chan struct{})
	go func() {
		defer close(done)
		scans = j.schedule(start, scanRate, func(ctx context.Context, _ int) (string, error) {
			return "scan", s.scan(ctx, keyName(rand.N(j.Keys-scanKeys)))
		})
	}()
	marks := s.followMarks(j, start)
	<-done
	return append(scans, marks...)
}

func (s *rejoinStore) scan(ctx context.Context, start string) error {
	count := 0
	for _, err := range anyOf(s.clients).Bucket("load").Scan(ctx, rejoin.Range{Start: start, Limit: scanKeys}) {
		if err != nil {
			return err
		}
		count++
	}
	if count != scanKeys {
		return fmt.Errorf("a scan returned %d keys", count)
	}
	return nil
}

func (s *rejoinStore) followMarks(j *job, start time.Time) (samples []sample) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var arrivals sync.Map
	// With a consumer for each client, one of them is likely to wait at the node that is lost.
	for index, client := range s.clients {
		go func() {
			for page, err := range client.Bucket("marks").Changes(ctx, rejoin.Feed{}) {
				if err != nil {
					return
				}
				for _, change := range page.Changes {
					arrivals.LoadOrStore(fmt.Sprint(index, change.Key), time.Now())
				}
			}
		}()
	}
	puts := j.schedule(start, markRate, func(ctx context.Context, number int) (string, error) {
		_, err := anyOf(s.clients).Bucket("marks").Put(ctx, keyName(number), []byte("mark"))
		return "feed", err
	})
	end := time.Now().Add(feedPatience)
	for number, put := range puts {
		for index := 0; index < len(s.clients) && put.Error == ""; index++ {
			// The puts of the warm-up have no samples.
			key := fmt.Sprint(index, keyName(number+markRate))
			arrival, found := arrivals.Load(key)
			for ; !found && time.Now().Before(end); arrival, found = arrivals.Load(key) {
				time.Sleep(startPause)
			}
			mark := sample{Kind: put.Kind, Due: put.Due, Error: "the feed did not report it"}
			if found {
				mark.Seconds, mark.Error = arrival.(time.Time).Sub(start).Seconds()-put.Due-put.Seconds, ""
			}
			samples = append(samples, mark)
		}
	}
	return samples
}
