// Many gets, puts or operations over one stream, with the retry rules applied to each item.
//
// Invariant: an item is sent again only if its own error allows; an unanswered put has the outcome that ended its
// stream.

package rejoin

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"rejoin/rejoinpb"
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
		answer: func(request *rejoinpb.GetRequest, reply *rejoinpb.BatchGetResponse) (Read, bool) {
			if reply.GetResponse() == nil {
				return Read{}, false
			}
			b.onReply(string(request.Key), reply.GetResponse())
			b.onRead(ctx, string(request.Key), reply.GetResponse())
			return readOf(reply.GetResponse()), true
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
		answer: func(request *rejoinpb.PutRequest, reply *rejoinpb.BatchPutResponse) (Written, bool) {
			if reply.GetResponse() == nil {
				return Written{}, false
			}
			b.onReply(string(request.Key), reply.GetResponse())
			b.keep(string(request.Key), reply.GetResponse().Context, request.Value)
			return writtenOf(reply.GetResponse()), true
		},
	}
	_, results := runWrites(ctx, b.cluster, puts, items, b.putRequest)
	return results
}

type writeRequest interface {
	proto.Message
	GetWriteZones() uint32
}

type writeAnswer interface{ zones() []string }

func (w Written) zones() []string { return w.Zones }
func (a Applied) zones() []string { return a.Zones }

// runWrites returns the request and the result of each item. An item that build refuses is not sent.
func runWrites[Request writeRequest, Reply itemReply, Answer writeAnswer](
	ctx context.Context, c *cluster, b batch[Request, Reply, Answer], items []Item, build func(Item) (Request, error),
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
	for position, result := range b.run(ctx, c, valid) {
		if failed := checkZones(valid[position].GetWriteZones(), result.Answer.zones()); result.Err == nil && failed != nil {
			result = Result[Answer]{Err: failed}
		}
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
	// answer reports false if the reply is an error.
	answer func(Request, Reply) (Answer, bool)
}

type batchItem[Request, Answer any] struct {
	request Request
	result  Result[Answer]
	// No further node may be tried.
	isSettled bool
}

// batchPart is the items of one request. The attempts of a late read share it, and an item keeps its first result.
type batchPart[Request, Answer any] struct {
	mutex sync.Mutex // Guards the results of the items.
	items []*batchItem[Request, Answer]
}

func (i *batchItem[Request, Answer]) fail(err *Error) {
	if !i.isSettled {
		i.result.Err, i.isSettled = err, !err.allowsAnotherNode()
	}
}

func (p *batchPart[Request, Answer]) pending() []*batchItem[Request, Answer] {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return slices.DeleteFunc(slices.Clone(p.items), func(item *batchItem[Request, Answer]) bool { return item.isSettled })
}

// conclude fails the unanswered items of an attempt, and returns the error that stands for all that it has sent.
func (p *batchPart[Request, Answer]) conclude(
	sent []*batchItem[Request, Answer], unanswered map[uint64]*batchItem[Request, Answer], ending *Error,
) error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	var concluded error
	for _, item := range unanswered {
		item.fail(ending)
		concluded = ending
	}
	for _, item := range sent {
		if !item.isSettled {
			return item.result.Err
		}
		if concluded == nil && slices.Contains(doubtfulReasons, Reason(item.result.Err)) {
			concluded = item.result.Err
		}
	}
	return concluded
}

func (b batch[Request, Reply, Answer]) run(ctx context.Context, c *cluster, requests []Request) []Result[Answer] {
	results := make([]Result[Answer], 0, len(requests))
	for _, requests := range partsOf(requests) {
		part := &batchPart[Request, Answer]{}
		for _, request := range requests {
			part.items = append(part.items, &batchItem[Request, Answer]{request: request})
		}
		err := c.do(ctx, b.call, func(ctx context.Context, l *link) error { return b.exchange(ctx, l, part) })
		for _, item := range part.items {
			if !item.isSettled && item.result.Err == nil {
				item.result.Err = err // It was never sent.
			}
			results = append(results, item.result)
		}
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

// exchange sends the pending items over one stream, and leaves a result in each.
func (b batch[Request, Reply, Answer]) exchange(ctx context.Context, l *link, part *batchPart[Request, Answer]) error {
	ctx, cancel := context.WithCancel(ctx)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer cancel()
	requests, unanswered := []Request{}, map[uint64]*batchItem[Request, Answer]{}
	items := part.pending()
	for index, item := range items {
		requests, unanswered[uint64(index)] = append(requests, item.request), item
	}
	stream, err := b.open(ctx, l)
	if err == nil {
		if rpc, ok := stream.(grpc.ClientStream); ok {
			rpc.Context() // Documented to turn off gRPC's own retries; see sendOnce.
		}
		sending.Add(1)
		go func() {
			defer sending.Done()
			sendAll(stream, requests)
		}()
		err = b.receive(stream, part, unanswered)
	}
	return part.conclude(items, unanswered, errorOf(err, b.effect))
}

// receive removes each item that is answered, and returns the error that ends the stream.
func (b batch[Request, Reply, Answer]) receive(
	stream stream[Request, Reply], part *batchPart[Request, Answer], unanswered map[uint64]*batchItem[Request, Answer],
) error {
	for {
		reply, err := stream.Recv()
		if err != nil {
			return err
		}
		item := unanswered[reply.GetIndex()]
		if item == nil {
			continue
		}
		delete(unanswered, reply.GetIndex())
		part.mutex.Lock()
		b.settle(item, reply)
		part.mutex.Unlock()
	}
}

func (b batch[Request, Reply, Answer]) settle(item *batchItem[Request, Answer], reply Reply) {
	if item.isSettled {
		return
	}
	if answer, ok := b.answer(item.request, reply); ok {
		item.result, item.isSettled = Result[Answer]{Answer: answer}, true
	} else {
		item.fail(failureOfItem(reply.GetError()).classify(b.effect))
	}
}
