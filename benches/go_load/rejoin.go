// Rejoin with a default bucket. A put replaces the key's last acknowledged put.

package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin"
	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

type rejoinStore struct {
	clients     []*rejoin.Client
	writeTokens *bool
	contexts    sync.Map
}

// A client that connects while the cluster starts would avoid a late node, or lack its address, and so miss its fault.
func (j *job) connectRejoin(ctx context.Context, nodes []string, count int) (store, error) {
	addresses := map[string]string{}
	for index, node := range nodes {
		probe, err := rejoin.Connect(ctx, rejoin.Config{Nodes: []string{node}})
		if err != nil {
			return nil, err
		}
		probe.Close()
		addresses[fmt.Sprintf("n%d", index)] = node
	}
	clients, err := connectEach(count, func() (*rejoin.Client, error) {
		return rejoin.Connect(ctx, rejoin.Config{Nodes: nodes, Addresses: addresses})
	})
	return &rejoinStore{clients: clients, writeTokens: &j.WriteTokens}, err
}

func (s *rejoinStore) prepare(ctx context.Context) error {
	withFeed := &rejoinpb.Properties{ChangesMs: proto.Uint64(uint64(time.Hour.Milliseconds())), WriteTokens: s.writeTokens}
	for bucket, properties := range map[string]*rejoinpb.Properties{"load": {WriteTokens: s.writeTokens}, "marks": withFeed} {
		if err := s.clients[0].CreateBucket(ctx, bucket, properties); err != nil && rejoin.Reason(err) != "BUCKET_EXISTS" {
			return err
		}
	}
	return nil
}

func (s *rejoinStore) get(ctx context.Context, key string) ([]byte, error) {
	read, err := anyOf(s.clients).Bucket("load").Get(ctx, key)
	if err != nil || len(read.Values) == 0 {
		return nil, err
	}
	return read.Values[0].Data, nil
}

func (s *rejoinStore) put(ctx context.Context, key string, value []byte) error {
	var options []rejoin.WriteOption
	if last, found := s.contexts.Load(key); found {
		options = append(options, rejoin.WithCausalContext(last.(rejoin.CausalContext)))
	}
	written, err := anyOf(s.clients).Bucket("load").Put(ctx, key, value, options...)
	if err == nil {
		s.contexts.Store(key, written.Context)
	}
	return err
}

func (s *rejoinStore) isLeader(context.Context, string) bool {
	return false
}
