// The requests of one bucket (Dynamo 4.1).

package rejoin

import (
	"context"
	"iter"
	"log/slog"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// Bucket is a handle to a bucket, optionally tied to a session. A key may be any bytes.
type Bucket struct {
	name    string
	cluster *cluster
	session *Session
}

// Get returns the value of a key or its siblings, with the context for a put that follows. A missing key is no error.
func (b *Bucket) Get(ctx context.Context, key string, options ...GetOption) (Read, error) {
	reply, err := b.get(ctx, key, options)
	if err != nil {
		return Read{}, err
	}
	return readOf(reply), nil
}

// Query returns the answer of the bucket's type to a query, instead of the view. A missing key has no answer, and is no
// error.
func (b *Bucket) Query(ctx context.Context, key string, query []byte, options ...GetOption) (Read, error) {
	withQuery := func(request *rejoinpb.GetRequest) { request.Query = append([]byte{}, query...) }
	reply, err := b.get(ctx, key, append([]GetOption{withQuery}, options...))
	if err != nil {
		return Read{}, err
	}
	return readOf(reply), nil
}

func (b *Bucket) get(ctx context.Context, key string, options []GetOption) (*rejoinpb.GetResponse, error) {
	request := b.getRequest(key, options)
	reply, err := askNear(ctx, b, "Get", key, func(ctx context.Context, l *link) (*rejoinpb.GetResponse, error) {
		return l.kv.Get(ctx, request)
	})
	if reply.GetIsView() {
		b.cluster.descriptions.onView(b.name)
	}
	if err == nil {
		b.onReply(key, reply)
		b.onRead(ctx, key, reply)
	}
	return reply, err
}

// onRead logs the warnings of a get, for which a [Read] has no field, and gives a session the documents.
func (b *Bucket) onRead(ctx context.Context, key string, reply *rejoinpb.GetResponse) {
	for _, warning := range reply.Warnings {
		slog.WarnContext(ctx, "rejoin: "+warning, "bucket", b.name, "key", key)
	}
	if b.session != nil {
		b.keep(key, reply.Context, documentsOf(reply)...)
	}
}

func (b *Bucket) getRequest(key string, options []GetOption) *rejoinpb.GetRequest {
	request := &rejoinpb.GetRequest{Bucket: b.name, Key: []byte(key)}
	for _, option := range options {
		option(request)
	}
	return request
}

// Put stores a value. It replaces the versions that its causal context covers, and is a sibling of all others. In a
// session, the default context is the key's latest, and a bucket that has a type is refused with BUCKET_IS_TYPED.
//
// In a bucket that merges edits, a session saves what has changed since its last get or put of the key.
func (b *Bucket) Put(ctx context.Context, key string, value []byte, options ...WriteOption) (Written, error) {
	request, err := b.putRequest(Item{key, value, options})
	if err != nil {
		return Written{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, b.cluster.config.Timeout)
	defer cancel()
	if b.session == nil {
		return b.put(ctx, request)
	}
	if b.isTyped(ctx) {
		return Written{}, b.typedRefusal()
	}
	return b.putInSession(ctx, request)
}

func (b *Bucket) put(ctx context.Context, request *rejoinpb.PutRequest) (Written, error) {
	key := string(request.Key)
	send := func(ctx context.Context, l *link, request *rejoinpb.PutRequest) (*rejoinpb.PutResponse, error) {
		return l.kv.Put(ctx, request)
	}
	reply, _, err := write[*rejoinpb.PutRequest, *rejoinpb.PutResponse]{method: "Put", request: request, send: send}.run(ctx, b)
	if err != nil {
		return Written{}, err
	}
	b.onReply(key, reply)
	b.keep(key, reply.Context, request.Value)
	return writtenOf(reply), nil
}

// Delete deletes the versions that its causal context covers; without any context, all that a majority of the
// replicas holds. The result's Survivors counts those that remain.
func (b *Bucket) Delete(ctx context.Context, key string, options ...WriteOption) (Written, error) {
	return b.delete(ctx, key, false, options)
}

// ForceDelete is [Bucket.Delete] without the bucket's validator. It is only for administrators, and audited.
func (b *Bucket) ForceDelete(ctx context.Context, key string, options ...WriteOption) (Written, error) {
	return b.delete(ctx, key, true, options)
}

func (b *Bucket) delete(ctx context.Context, key string, force bool, options []WriteOption) (Written, error) {
	request, err := b.deleteRequest(key, options)
	if err != nil {
		return Written{}, err
	}
	request.Force = force
	send := func(ctx context.Context, l *link, request *rejoinpb.DeleteRequest) (*rejoinpb.DeleteResponse, error) {
		return l.kv.Delete(ctx, request)
	}
	reply, _, err := write[*rejoinpb.DeleteRequest, *rejoinpb.DeleteResponse]{method: "Delete", request: request, send: send}.run(ctx, b)
	if err != nil {
		return Written{}, err
	}
	b.onReply(key, reply)
	return deletedOf(reply), nil
}

// Keys yields the keys with a prefix, in no order, and ends after an error. A listing is not a snapshot, and reads
// every record with the prefix. The client's timeout applies to each page.
//
// It fails with NO_WHOLE_REPLICA if no owner with the whole of some partition answers; see [Bucket.KeysPartial].
func (b *Bucket) Keys(ctx context.Context, prefix string, options ...KeysOption) iter.Seq2[string, error] {
	return b.keys(ctx, prefix, options, nil)
}

// keys allows partial pages only if it can report them in isPartial.
func (b *Bucket) keys(ctx context.Context, prefix string, options []KeysOption, isPartial *bool) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		request := &rejoinpb.ListKeysRequest{Bucket: b.name, Prefix: []byte(prefix), AllowPartial: isPartial != nil}
		for _, option := range options {
			option(request)
		}
		for {
			listing := call{effect: reads, kind: kind{b.name, "ListKeys"}}
			page, err := ask(ctx, b.cluster, listing, func(ctx context.Context, l *link) (*rejoinpb.ListKeysResponse, error) {
				return l.kv.ListKeys(ctx, request)
			})
			if err != nil {
				yield("", err)
				return
			}
			if page.IsPartial && isPartial != nil {
				*isPartial = true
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

// keyReply is the reply to a request for one key.
type keyReply interface {
	GetContext() []byte
	GetRingHash() uint64
}

func (b *Bucket) onReply(key string, reply keyReply) {
	b.cluster.onRingHash(reply.GetRingHash())
	if len(reply.GetContext()) > 0 {
		b.session.remember(bucketKey{b.name, key}, reply.GetContext())
	}
}

// askNear sends a read to the key's owners by rank.
func askNear[R any](ctx context.Context, b *Bucket, method, key string, send func(context.Context, *link) (R, error)) (R, error) {
	ctx, cancel := context.WithTimeout(ctx, b.cluster.config.Timeout)
	defer cancel()
	return ask(ctx, b.cluster, call{effect: reads, kind: kind{b.name, method}, route: b.routeOf(b.description(ctx), key)}, send)
}
