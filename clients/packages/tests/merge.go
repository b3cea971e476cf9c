// Merge puts two carts that conflict, and prints their merge. usage: merge NODE KEY
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin"
)

func main() {
	ctx, key := context.Background(), os.Args[2]
	client := must(rejoin.Connect(ctx, rejoin.Config{Nodes: os.Args[1:2], Timeout: 10 * time.Second}))
	defer client.Close()
	carts := client.Bucket("carts")
	must(carts.Put(ctx, key, []byte(`{"items":{"bread":2}}`), rejoin.WithW(3)))
	must(carts.Put(ctx, key, []byte(`{"items":{"eggs":12}}`), rejoin.WithW(3)))
	fmt.Printf("%s\n", must(must(carts.Get(ctx, key)).Value()))
}

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}
