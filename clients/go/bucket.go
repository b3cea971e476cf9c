// The requests of one bucket (Dynamo 4.1).

package rejoin

import (
	"context"
	"iter"

	"rejoin/rejoinpb"
)

// Conditional puts of one update; one more follows without a condition.
const updateConditionalPuts = 7

// Bucket is a handle to a bucket, optionally tied to a session. A key may be any bytes.
type Bucket struct {
	name    string
	cluster *cluster
	session *Session
}

// Get returns the value of a key or its siblings, with the context for a put that follows. A missing key is no error.
func (b *Bucket) Get(ctx context.Context, key string, options ...GetOption) (Read, error) {
	request := &rejoinpb.GetRequest{Bucket: b.name, Key: []byte(key)}
	for _, option := range options {
		option(request)
	}
	reply, err := b.get(ctx, request)
	if err != nil {
		return Read{}, err
	}
	return readOf(reply), nil
}

func (b *Bucket) get(ctx context.Context, request *rejoinpb.GetRequest) (*rejoinpb.GetResponse, error) {
	return callKey(ctx, b, reads, string(request.Key), func(ctx context.Context, n *node) (*rejoinpb.GetResponse, error) {
		return n.kv.Get(ctx, request)
	})
}

// Put stores a value. It replaces the versions that its causal context covers, and is a sibling of all others. In a
// session, the default context is the key's latest.
func (b *Bucket) Put(ctx context.Context, key string, value []byte, options ...WriteOption) (Written, error) {
	request := b.putRequest(Item{key, value, options})
	if int64(request.GetTtlMs()) < 0 {
		return Written{}, &Error{ErrRefused, "BAD_TTL", "the time to live is negative"}
	}
	reply, err := callKey(ctx, b, writes, key, func(ctx context.Context, n *node) (*rejoinpb.PutResponse, error) {
		return n.kv.Put(ctx, request)
	})
	if err != nil {
		return Written{}, err
	}
	return writtenOf(reply), nil
}

// Delete deletes the versions that its causal context covers; without any context, all that the coordinator holds.
func (b *Bucket) Delete(ctx context.Context, key string, options ...WriteOption) (Written, error) {
	put := b.putRequest(Item{Key: key, Options: options})
	if put.ContentType != "" || put.Metadata != nil || put.TtlMs != nil || put.Condition != 0 {
		return Written{}, &Error{Class: ErrRefused, Message: "a delete has no content type, metadata, TTL or condition"}
	}
	request := &rejoinpb.DeleteRequest{Bucket: b.name, Key: put.Key, Context: put.Context, W: put.W, Pw: put.Pw, Ack: put.Ack}
	reply, err := callKey(ctx, b, writes, key, func(ctx context.Context, n *node) (*rejoinpb.DeleteResponse, error) {
		return n.kv.Delete(ctx, request)
	})
	if err != nil {
		return Written{}, err
	}
	return Written{Context: reply.Context, Siblings: int(reply.Siblings), Dot: reply.Dot}, nil
}

// A ChangeFunc returns the new value of a key. value is nil if the key has none. A result of nil is refused: an empty
// value is []byte{}.
type ChangeFunc func(value []byte) ([]byte, error)

// A MergeFunc turns siblings into one value. A result of nil is refused.
type MergeFunc func(siblings [][]byte) ([]byte, error)

// Update gets the key, and puts what change makes of its value.
//
// Siblings go through merge first. If merge is nil they are an [ErrSiblings]; a bucket with a resolver needs none. If
// another write comes between, the update starts again, so both functions may be called several times. Their errors
// end the update and are returned. The new value keeps the content type and metadata of the first value read, and
// expires when the last of the values read would have.
func (b *Bucket) Update(ctx context.Context, key string, change ChangeFunc, merge MergeFunc) (Written, error) {
	if change == nil {
		return Written{}, &Error{Class: ErrRefused, Message: "an update needs a change function"}
	}
	for round := 0; ; round++ {
		reply, err := b.get(ctx, &rejoinpb.GetRequest{Bucket: b.name, Key: []byte(key)})
		if err != nil {
			return Written{}, err
		}
		read := readOf(reply)
		value, err := changed(read, change, merge)
		if err != nil {
			return Written{}, err
		}
		options := []WriteOption{WithCausalContext(read.Context), withAttributesOf(reply.Values)}
		if round == updateConditionalPuts {
			return b.Put(ctx, key, value, options...)
		}
		written, err := b.Put(ctx, key, value, append(options, WithCondition(rejoinpb.Condition_CONDITION_IF_CONTEXT))...)
		if Reason(err) != "CONDITION_FAILED" {
			return written, err
		}
	}
}

func changed(read Read, change ChangeFunc, merge MergeFunc) ([]byte, error) {
	value, err := read.Value()
	if len(read.Values) > 1 && merge != nil {
		var siblings [][]byte
		for _, sibling := range read.Values {
			siblings = append(siblings, sibling.Data)
		}
		value, err = notNil(merge(siblings))
	}
	if err != nil {
		return nil, err
	}
	return notNil(change(value))
}

// notNil refuses nil, which means "no value" to the functions of an update and would be stored as an empty one.
func notNil(value []byte, err error) ([]byte, error) {
	if value == nil && err == nil {
		return nil, &Error{Class: ErrRefused, Message: "a function of the update returned nil; return []byte{} for an empty value"}
	}
	return value, err
}

// Keys yields the keys with a prefix, in no order, and ends after an error. A listing is not a snapshot, and reads
// every record with the prefix. The client's timeout applies to each page.
func (b *Bucket) Keys(ctx context.Context, prefix string, options ...KeysOption) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		request := &rejoinpb.ListKeysRequest{Bucket: b.name, Prefix: []byte(prefix)}
		for _, option := range options {
			option(request)
		}
		for {
			var page *rejoinpb.ListKeysResponse
			err := b.cluster.do(ctx, call{effect: reads}, func(ctx context.Context, n *node) (err error) {
				page, err = n.kv.ListKeys(ctx, request)
				return err
			})
			if err != nil {
				yield("", err)
				return
			}
			for _, key := range page.Keys {
				if !yield(string(key), nil) {
					return
				}
			}
			if request.PageToken = page.NextPageToken; len(request.PageToken) == 0 {
				return
			}
		}
	}
}

func (b *Bucket) putRequest(item Item) *rejoinpb.PutRequest {
	context := b.session.recall(bucketKey{b.name, item.Key})
	request := &rejoinpb.PutRequest{Bucket: b.name, Key: []byte(item.Key), Value: item.Value, Context: context}
	for _, option := range item.Options {
		option(request)
	}
	return request
}

// keyReply is the reply to a get, a put or a delete.
type keyReply interface {
	GetContext() []byte
	GetRingHash() uint64
}

func (b *Bucket) onReply(key string, reply keyReply) {
	b.cluster.onRingHash(reply.GetRingHash())
	b.session.remember(bucketKey{b.name, key}, reply.GetContext())
}

// callKey sends a request for one key, to its replicas first.
func callKey[R keyReply](
	ctx context.Context, b *Bucket, effect effect, key string, send func(context.Context, *node) (R, error),
) (reply R, err error) {
	err = b.cluster.do(ctx, call{effect: effect, route: bucketKey{b.name, key}}, func(ctx context.Context, n *node) (err error) {
		if reply, err = send(ctx, n); err == nil {
			b.onReply(key, reply)
		}
		return err
	})
	return reply, err
}
