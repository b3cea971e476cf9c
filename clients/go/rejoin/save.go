// Saves: the writes of a bucket that merges edits, which name the document that they started from.
//
// Invariant: a context is sent only with the documents that came with it.

package rejoin

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// The saves of a batch that are in flight together; few enough that none spends its time waiting in line.
const batchSavesMax = 32

// A node gives these only if it has no receipt for the save. Other refusals say nothing about an earlier attempt.
var finalRefusals = []string{
	"BAD_CONTEXT",
	"BASE_REQUIRED",
	"CONDITION_FAILED",
	"DOCUMENT_GONE",
	"KEY_FULL",
	"OPERATION_REFUSED",
	"REFUSED_BY_VALIDATOR",
	"TYPE_FAILED",
	"VALIDATOR_FAILED",
	"WRITE_CONFLICT",
}

// saveBase is what a writer has read or written last: no document, one, or siblings.
type saveBase struct {
	context   CausalContext
	documents [][]byte
	sizeBytes int
	// That of the save from here, so that repeating it after an unknown outcome counts once.
	requestID []byte
}

// newBase copies the documents, which the application may change in place.
func newBase(context CausalContext, documents ...[]byte) *saveBase {
	base := &saveBase{context: context, requestID: automaticIDs.next()}
	for _, document := range documents {
		base.documents = append(base.documents, bytes.Clone(document))
		base.sizeBytes += len(document)
	}
	return base
}

func documentsOf(reply *rejoinpb.GetResponse) (documents [][]byte) {
	for _, value := range reply.Values {
		documents = append(documents, value.Value)
	}
	return documents
}

func (s *saveBase) operation(to []byte) []byte {
	switch len(s.documents) {
	case 0:
		return fmt.Appendf(nil, `{"from":null,"to":%s}`, to)
	case 1:
		return fmt.Appendf(nil, `{"from":%s,"to":%s}`, s.documents[0], to)
	}
	return fmt.Appendf(nil, `{"from":[%s],"to":%s}`, bytes.Join(s.documents, []byte(",")), to)
}

// canSave says whether a put starts from here, and asks for nothing that only a put does.
func (s *saveBase) canSave(put *rejoinpb.PutRequest) bool {
	hasLabels := len(put.Metadata) > 0 || put.ContentType != "" && put.ContentType != "application/json"
	return s != nil && bytes.Equal(put.Context, s.context) && !hasLabels && put.Condition != rejoinpb.Condition_CONDITION_IF_PRESENT
}

// keep gives the session the documents that came with a key's latest context, if a save may need them.
func (b *Bucket) keep(key string, context CausalContext, documents ...[]byte) {
	if b.session != nil && b.cluster.descriptions.recall(b.name).mayMergeEdits() {
		b.session.rememberBase(bucketKey{b.name, key}, newBase(context, documents...))
	}
}

func (b *Bucket) putInSession(ctx context.Context, put *rejoinpb.PutRequest) (Written, error) {
	return b.putOrSave(ctx, put, b.session.recallBase(bucketKey{b.name, string(put.Key)}), nil)
}

// putOrSave sends the one that suits the bucket, and the other if a refusal shows that its description was wrong.
// onlyForPut may be nil.
func (b *Bucket) putOrSave(ctx context.Context, request *rejoinpb.PutRequest, base *saveBase, onlyForPut WriteOption) (Written, error) {
	ctx, cancel := context.WithTimeout(ctx, b.cluster.config.Timeout)
	defer cancel()
	if base.canSave(request) && b.description(ctx).mergesEdits {
		if written, err := b.save(ctx, request, base); Reason(err) != "BUCKET_NOT_TYPED" {
			return written, err
		}
		b.cluster.descriptions.forget(b.name)
	}
	put := request
	if onlyForPut != nil {
		put = proto.Clone(request).(*rejoinpb.PutRequest)
		onlyForPut(put)
	}
	written, err := b.put(ctx, put)
	if Reason(err) == "BASE_REQUIRED" || Reason(err) == "OPERATION_REFUSED" {
		b.cluster.descriptions.forget(b.name)
		if base.canSave(request) {
			return b.save(ctx, request, base)
		}
	}
	return written, err
}

func (b *Bucket) save(ctx context.Context, put *rejoinpb.PutRequest, base *saveBase) (Written, error) {
	options := proto.Clone(put).(*rejoinpb.PutRequest)
	options.Value, options.ContentType = nil, ""
	if len(base.documents) == 0 {
		// Without "from", the save could not merge with that of another creator.
		base = &saveBase{documents: [][]byte{[]byte("{}")}, requestID: base.requestID}
	}
	// The caller goes on from its own value, so it needs the context of that, and no view.
	request := &rejoinpb.ApplyRequest{Operation: base.operation(put.Value), RequestId: base.requestID, OmitValue: true}
	if err := copyFields(options, request, "a save"); err != nil {
		return Written{}, err
	}
	request.IsRepeat = automaticIDs.isRepeat(request.RequestId)
	reply, err := b.apply(ctx, request)
	if err != nil {
		return Written{}, err
	}
	b.onReply(string(put.Key), reply)
	b.keep(string(put.Key), reply.Context, put.Value)
	return Written{
		Context: reply.Context, Siblings: max(1, int(reply.Siblings)), Dot: reply.Dot,
		Warnings: reply.Warnings, Zones: reply.Zones, IsReplayed: reply.Replayed,
	}, nil
}

func (b *Bucket) saveEach(ctx context.Context, items []Item) []Result[Written] {
	results := make([]Result[Written], len(items))
	slots := make(chan struct{}, batchSavesMax)
	var running sync.WaitGroup
	for index, item := range items {
		slots <- struct{}{}
		running.Add(1)
		go func() {
			defer running.Done()
			results[index].Answer, results[index].Err = b.Put(ctx, item.Key, item.Value, item.Options...)
			<-slots
		}()
	}
	running.Wait()
	return results
}
