// The requests that go through a typed handle.

package main

import (
	"fmt"

	"rejoin.example/rejoin.git/clients/go/rejoin"
)

func serveTyped(client *rejoin.Client, r request) (any, error) {
	key, arguments := string(r.Key), append(r.Arguments, nil, nil)
	name, _ := arguments[0].(string)
	number, _ := arguments[1].(float64)
	items := func(cart rejoin.CartItems, err error) (any, error) { return cart.Items, err }
	switch r.Type + "." + r.Method {
	case "counter.get":
		return client.Counter(r.Bucket).Get(ctx, key)
	case "counter.increment":
		return client.Counter(r.Bucket).Increment(ctx, key, int64(arguments[0].(float64)))
	case "set.get":
		return client.Set(r.Bucket).Get(ctx, key)
	case "set.contains":
		return client.Set(r.Bucket).Contains(ctx, key, arguments[0])
	case "set.size":
		return client.Set(r.Bucket).Size(ctx, key)
	case "map.fields":
		return client.Map(r.Bucket).Fields(ctx, key, []string{name})
	case "set.add":
		return client.Set(r.Bucket).Add(ctx, key, arguments[0])
	case "set.remove":
		return client.Set(r.Bucket).Remove(ctx, key, arguments[0])
	case "map.get":
		return client.Map(r.Bucket).Get(ctx, key)
	case "map.set":
		return client.Map(r.Bucket).Set(ctx, key, name, arguments[1])
	case "map.remove":
		return client.Map(r.Bucket).Remove(ctx, key, name)
	case "map.increment":
		return client.Map(r.Bucket).Increment(ctx, key, name, int64(number))
	case "map.add":
		return client.Map(r.Bucket).Add(ctx, key, name, arguments[1])
	case "map.discard":
		return client.Map(r.Bucket).Discard(ctx, key, name, arguments[1])
	case "cart.get":
		return items(client.Cart(r.Bucket).Get(ctx, key))
	case "cart.add":
		return items(client.Cart(r.Bucket).Add(ctx, key, name, uint64(number)))
	case "cart.set":
		return items(client.Cart(r.Bucket).Set(ctx, key, name, uint64(number)))
	case "cart.remove":
		return items(client.Cart(r.Bucket).Remove(ctx, key, name))
	case "max.get":
		return client.Max(r.Bucket).Get(ctx, key)
	case "max.offer":
		return client.Max(r.Bucket).Offer(ctx, key, arguments[0])
	case "min.offer":
		return client.Min(r.Bucket).Offer(ctx, key, arguments[0])
	}
	return nil, fmt.Errorf("there is no method %s of %s", r.Method, r.Type)
}
