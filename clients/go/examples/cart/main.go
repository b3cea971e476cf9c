// Cart is a shopping cart that two devices change at the same time.
//
// Start a cluster with `rejoin dev`, then run this with the path of plugins/bin/shopping-cart.wasm. REJOIN_NODES
// names other nodes.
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

	"rejoin"
	"rejoin/rejoinpb"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: cart path/to/shopping-cart.wasm")
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, resolverFile string) error {
	nodes := cmp.Or(os.Getenv("REJOIN_NODES"), "http://127.0.0.1:7001")
	client, err := rejoin.Connect(ctx, rejoin.Config{Nodes: strings.Split(nodes, ",")})
	if err != nil {
		return err
	}
	defer client.Close()
	if err := createCarts(ctx, client, resolverFile); err != nil {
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

func createCarts(ctx context.Context, client *rejoin.Client, resolverFile string) error {
	wasm, err := os.ReadFile(resolverFile)
	if err != nil {
		return err
	}
	resolver, err := client.PushPlugin(ctx, wasm)
	if err != nil {
		return err
	}
	err = client.CreateBucket(ctx, "carts", &rejoinpb.Properties{Resolver: &rejoinpb.Binding{Plugin: resolver.Digest}})
	if rejoin.Reason(err) == "BUCKET_EXISTS" {
		return nil
	}
	return err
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
