// Cart is a shopping cart that two devices change at the same time.
//
// Start a cluster with `rejoin dev`, then run this. REJOIN_NODES names other nodes.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin"
	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	nodes := cmp.Or(os.Getenv("REJOIN_NODES"), "http://127.0.0.1:7001")
	client, err := rejoin.Connect(ctx, rejoin.Config{Nodes: strings.Split(nodes, ",")})
	if err != nil {
		return err
	}
	defer client.Close()
	properties := &rejoinpb.Properties{Resolver: &rejoinpb.Binding{Plugin: "shopping-cart"}, Edits: proto.Bool(false)}
	if err := client.EnsureBucket(ctx, "carts", properties); err != nil {
		return err
	}

	carts, key := client.Bucket("carts"), fmt.Sprint("cart-", time.Now().UnixNano())
	if _, err := carts.Update(ctx, key, add("milk", 1), nil); err != nil {
		return err
	}
	// Both devices start from this read, so neither write replaces the other.
	read, err := carts.Get(ctx, key)
	if err != nil {
		return err
	}
	for _, change := range []rejoin.ChangeFunc{add("bread", 2), add("eggs", 12)} {
		if err := putChanged(ctx, carts, key, read, change); err != nil {
			return err
		}
	}

	if read, err = carts.Get(ctx, key); err != nil {
		return err
	}
	merged, err := read.Value()
	if err != nil {
		return err
	}
	fmt.Printf("merged: %s\n", merged)
	return nil
}

func putChanged(ctx context.Context, carts *rejoin.Bucket, key string, read rejoin.Read, change rejoin.ChangeFunc) error {
	cart, err := read.Value()
	if err != nil {
		return err
	}
	if cart, err = change(cart); err != nil {
		return err
	}
	_, err = carts.Put(ctx, key, cart, rejoin.WithCausalContext(read.Context))
	return err
}

func add(item string, count int) rejoin.ChangeFunc {
	return func(value []byte) ([]byte, error) {
		cart := struct {
			Items map[string]int `json:"items"`
		}{map[string]int{}}
		if value != nil {
			if err := json.Unmarshal(value, &cart); err != nil {
				return nil, err
			}
		}
		cart.Items[item] += count
		return json.Marshal(cart)
	}
}
