// MongoDB with its defaults: writes to a majority's journals, reads from the primary, and one retry of either.

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"go.mongodb.org/mongo-driver/bson"
	"go.mongodb.org/mongo-driver/mongo"
	"go.mongodb.org/mongo-driver/mongo/options"
	"go.mongodb.org/mongo-driver/mongo/writeconcern"
)

type mongoStore struct {
	nodes       []string
	collections []*mongo.Collection
}

type document struct {
	Value []byte
	// MongoDB skips a write that changes nothing.
	Nonce int64
}

type role struct {
	IsWritablePrimary bool `bson:"isWritablePrimary"`
	Secondary         bool
}

func connectMongo(ctx context.Context, nodes []string, count int) (store, error) {
	collections, err := connectEach(count, func() (*mongo.Collection, error) {
		client, err := mongo.Connect(ctx, options.Client().SetHosts(nodes).SetReplicaSet("load"))
		if err != nil {
			return nil, err
		}
		return client.Database("load").Collection("load"), nil
	})
	return mongoStore{nodes, collections}, err
}

func (s mongoStore) prepare(ctx context.Context) error {
	var members []bson.M
	for index, node := range s.nodes {
		members = append(members, bson.M{"_id": index, "host": node})
	}
	// Fails when it is repeated, so the roles decide.
	_, initiation := command(ctx, s.nodes[0], "replSetInitiate", bson.M{"_id": "load", "members": members})
	for _, node := range s.nodes {
		if role, err := command(ctx, node, "hello", 1); !role.IsWritablePrimary && !role.Secondary {
			return errors.Join(fmt.Errorf("%s is not a member yet", node), err, initiation)
		}
	}
	// Saves waiting for the first election.
	if _, err := command(ctx, s.nodes[0], "replSetStepUp", 1); err != nil {
		return err
	}
	everywhere := options.Collection().SetWriteConcern(&writeconcern.WriteConcern{W: len(s.nodes)})
	_, err := s.collections[0].Database().Collection("ready", everywhere).InsertOne(ctx, bson.M{})
	return err
}

func (s mongoStore) get(ctx context.Context, key string) ([]byte, error) {
	var found document
	err := anyOf(s.collections).FindOne(ctx, bson.M{"_id": key}).Decode(&found)
	return found.Value, err
}

func (s mongoStore) put(ctx context.Context, key string, value []byte) error {
	_, err := anyOf(s.collections).ReplaceOne(ctx, bson.M{"_id": key}, document{value, rand.Int64()}, options.Replace().SetUpsert(true))
	return err
}

func (s mongoStore) isLeader(ctx context.Context, node string) bool {
	role, err := command(ctx, node, "hello", 1)
	return err == nil && role.IsWritablePrimary
}

func command(ctx context.Context, node, name string, argument any) (reply role, err error) {
	client, err := mongo.Connect(ctx, options.Client().SetHosts([]string{node}).SetDirect(true))
	if err != nil {
		return reply, err
	}
	defer client.Disconnect(ctx)
	err = client.Database("admin").RunCommand(ctx, bson.M{name: argument}).Decode(&reply)
	return reply, err
}
