// etcd with the client's defaults: linearizable gets, and requests to all nodes in turn.

package main

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type etcdStore struct {
	clients []*clientv3.Client
}

func connectEtcd(_ context.Context, nodes []string, count int) (store, error) {
	clients, err := connectEach(count, func() (*clientv3.Client, error) {
		return clientv3.New(clientv3.Config{Endpoints: nodes, Logger: zap.NewNop()})
	})
	return etcdStore{clients}, err
}

func (s etcdStore) prepare(ctx context.Context) error {
	for _, node := range s.clients[0].Endpoints() {
		if _, err := s.clients[0].Status(ctx, node); err != nil {
			return err
		}
	}
	return nil
}

func (s etcdStore) get(ctx context.Context, key string) ([]byte, error) {
	reply, err := anyOf(s.clients).Get(ctx, key)
	if err != nil || len(reply.Kvs) == 0 {
		return nil, err
	}
	return reply.Kvs[0].Value, nil
}

func (s etcdStore) put(ctx context.Context, key string, value []byte) error {
	_, err := anyOf(s.clients).Put(ctx, key, string(value))
	return err
}

func (s etcdStore) isLeader(ctx context.Context, node string) bool {
	status, err := s.clients[0].Status(ctx, node)
	return err == nil && status.Leader == status.Header.MemberId
}
