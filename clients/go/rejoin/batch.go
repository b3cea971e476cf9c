// Many gets, puts or operations over one stream, with the retry rules applied to each item.
//
// Invariant: an item is sent again only if its ledger allows; an unanswered item has the outcome that ended its stream.

package rejoin

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// Each part of a batch has a stream and a deadline of its own, so that the timeout need not grow with the batch.
const partItemsMax = 256

// A proxy counts a part as one request body, and nginx cuts that off at 1 MiB by default. A larger item goes alone.
const partBytesMax = 1_000_000

// Item is one put or operation of a batch.
type Item struct {
	Key     string
	Value   []byte
	Options []WriteOption
}

// Result is the answer to one item of a batch: a [Read], a [Written] or an [Applied], or an error.
type Result[T any] struct {
	Answer T
	Err    error
}

// BatchGet returns a result for each key, in order. The client's timeout applies to each 256 keys.
func (b *Bucket) BatchGet(ctx context.Context, keys []string) []Result[Read] {
	return b.BatchGetWith(ctx, keys)
}

// BatchGetWith is [Bucket.BatchGet] with options.
func (b *Bucket) BatchGetWith(ctx context.Context, keys []string, options ...GetOption) []Result[Read] {
	var requests []*rejoinpb.GetRequest
	for _, key := range keys {
		requests = append(requests, b.getRequest(key, options))
	}
	return batch[*rejoinpb.GetRequest, *rejoinpb.BatchGetResponse, Read]{
		call: call{effect: reads, kind: kind{b.name, "BatchGet"}},
		open: func(ctx context.Context, l *link) (stream[*rejoinpb.GetRequest, *rejoinpb.BatchGetResponse], error) {
			return l.kv.BatchGet(ctx)
		},
		isAnswer: func(reply *rejoinpb.BatchGetResponse) bool { return reply.GetResponse() != nil },
		answer: func(request *rejoinpb.GetRequest, reply *rejoinpb.BatchGetResponse) Read {
			b.onReply(string(request.Key), reply.GetResponse())
			b.onRead(ctx, string(request.Key), reply.GetResponse())
			return readOf(reply.GetResponse())
		},
	}.run(ctx, b.cluster, requests)
}

// BatchPut returns a result for each item, in order. The batch is not atomic, and its puts are made in any order. The
// client's timeout applies to each 256 items or 1 MB.
func (b *Bucket) BatchPut(ctx context.Context, items []Item) []Result[Written] {
	if b.session != nil && b.isTyped(ctx) {
		return slices.Repeat([]Result[Written]{{Err: b.typedRefusal()}}, len(items))
	}
	if b.session != nil && b.description(ctx).mergesEdits {
		return b.saveEach(ctx, items)
	}
	puts := batch[*rejoinpb.PutRequest, *rejoinpb.BatchPutResponse, Written]{
		call: call{effect: writes, kind: kind{b.name, "BatchPut"}},
		open: func(ctx context.Context, l *link) (stream[*rejoinpb.PutRequest, *rejoinpb.BatchPutResponse], error) {
			return l.kv.BatchPut(ctx)
		},
		isAnswer: func(reply *rejoinpb.BatchPutResponse) bool { return reply.GetResponse() != nil },
		answer: func(request *rejoinpb.PutRequest, reply *rejoinpb.BatchPutResponse) Written {
			b.onReply(string(request.Key), reply.GetResponse())
			b.keep(string(request.Key), reply.GetResponse().Context, request.Value)
			return writtenOf(reply.GetResponse())
		},
	}
	_, results := runWrites(ctx, b, puts, items, b.putRequest)
	return results
}

// runWrites returns the request and the result of each item. An item that build refuses is not sent.
func runWrites[Request writeRequest, Reply itemReply, Answer any](
	ctx context.Context, bucket *Bucket, b batch[Request, Reply, Answer], items []Item, build func(Item) (Request, error),
) ([]Request, []Result[Answer]) {
	requests := make([]Request, len(items))
	results := make([]Result[Answer], len(items))
	var valid []Request
	var indexes []int
	for index, item := range items {
		if requests[index], results[index].Err = build(item); results[index].Err == nil {
			valid, indexes = append(valid, requests[index]), append(indexes, index)
		}
	}
	if len(valid) > 0 && bucket.cluster.usesWriteTokens() {
		found := bucket.description(ctx)
		b.scope = func(request Request) tokenScope { return bucket.tokenScope(found, request) }
	}
	for position, result := range b.run(ctx, bucket.cluster, valid) {
		results[indexes[position]] = result
	}
	return requests, results
}

type sender[Request any] interface {
	Send(Request) error
	CloseSend() error
}

type stream[Request, Reply any] interface {
	sender[Request]
	Recv() (Reply, error)
}

// sendAll stops at the first error. The stream's Recv reports the cause.
func sendAll[Request any](stream sender[Request], requests []Request) {
	for _, request := range requests {
		if stream.Send(request) != nil {
			return
		}
	}
	_ = stream.CloseSend()
}

type itemReply interface {
	GetIndex() uint64
	GetError() *rejoinpb.ItemError
}

// batch is what differs between batches of gets, puts and operations.
type batch[Request proto.Message, Reply itemReply, Answer any] struct {
	call
	open func(context.Context, *link) (stream[Request, Reply], error)
	// isAnswer is false if the reply is an error.
	isAnswer func(Reply) bool
	// answer runs once for an item, and for one item at a time.
	answer func(Request, Reply) Answer
	// Without it, no item has a token.
	scope func(Request) tokenScope
}

func (b batch[Request, Reply, Answer]) run(ctx context.Context, c *cluster, requests []Request) []Result[Answer] {
	results := make([]Result[Answer], 0, len(requests))
	for _, part := range partsOf(requests) {
		results = append(results, b.runPart(ctx, c, part)...)
	}
	return results
}

func (b batch[Request, Reply, Answer]) runPart(ctx context.Context, c *cluster, requests []Request) []Result[Answer] {
	results, entries := make([]Result[Answer], len(requests)), make([]*entry, len(requests))
	for index, request := range requests {
		entries[index] = &entry{}
		if b.effect == writes {
			entries[index].sizeBytes = proto.Size(request)
		}
		if b.scope != nil {
			entries[index].scope = b.scope(request)
		}
	}
	b.ledger = newLedger(c, b.effect, entries...)
	err := c.do(ctx, b.call, func(ctx context.Context, l *link) error { return b.exchange(ctx, l, requests, results) })
	for index, item := range entries {
		results[index].Err = item.result(err)
	}
	return results
}

func partsOf[Request proto.Message](requests []Request) [][]Request {
	var parts [][]Request
	partBytes := 0
	for _, request := range requests {
		sizeBytes := proto.Size(request)
		if len(parts) == 0 || len(parts[len(parts)-1]) == partItemsMax || partBytes+sizeBytes > partBytesMax {
			parts, partBytes = append(parts, nil), 0
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], request)
		partBytes += sizeBytes
	}
	return parts
}

// exchange sends the items that the ledger allows over one stream, and keeps their answers.
func (b batch[Request, Reply, Answer]) exchange(ctx context.Context, l *link, requests []Request, results []Result[Answer]) error {
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, carried := b.ledger.begin(ctx, l.node)
	if len(carried.flights) == 0 {
		return carried.end(nil)
	}
	sent, unanswered := make([]Request, len(carried.flights)), map[uint64]*flight{}
	for position := range carried.flights {
		item := &carried.flights[position]
		sent[position], unanswered[uint64(position)] = withToken(requests[item.index], item), item
	}
	stream, err := b.open(ctx, l)
	if err != nil {
		return carried.end(err)
	}
	if rpc, ok := stream.(grpc.ClientStream); ok {
		rpc.Context() // Documented to turn off gRPC's own retries; see sendOnce.
	}
	sending.Add(1)
	go func() {
		defer sending.Done()
		sendAll(stream, sent)
	}()
	for {
		reply, err := stream.Recv()
		if err != nil {
			return carried.end(err)
		}
		switch item := unanswered[reply.GetIndex()]; {
		case item == nil:
		case b.isAnswer(reply):
			item.succeed(func() { results[item.index].Answer = b.answer(requests[item.index], reply) })
		default:
			item.fail(failureOfItem(reply.GetError()))
		}
		delete(unanswered, reply.GetIndex())
	}
}
