// Fake nodes that offer write tokens, record each write, and answer it as a test says.

package rejoin

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const fakeTokenTimeMs = 1_000_000

var tokenMethods = []string{"Ring", "Describe", "Put", "Delete", "Apply", "BatchPut", "BatchApply"}

type tokenRequest interface {
	writeRequest
	GetIsSoleAttempt() bool
}

type fakeWrite struct {
	tokenRequest
	node string
	ctx  context.Context
}

// An answer returns nil for success.
type answer func(fakeWrite) error

type fakeTokens struct {
	// The process of n1; the others count on from it.
	process, timeMs, replyHash atomic.Uint64
	isExact, usesWriteTokens   atomic.Bool

	mutex sync.Mutex // Guards the fields below.
	// By key: the answers to its attempts in turn, of which the last one stays, and the attempts so far.
	answers map[string][]answer
	writes  map[string][]fakeWrite
}

// tokenCluster is fakeCluster with tokens. No write is late unless it is held.
func tokenCluster(t *testing.T, answers ...answer) (context.Context, *Bucket, []*fakeNode, *fakeTokens) {
	tokens := &fakeTokens{answers: map[string][]answer{"k": answers}, writes: map[string][]fakeWrite{}}
	tokens.process.Store(1)
	tokens.usesWriteTokens.Store(true)
	tokens.timeMs.Store(fakeTokenTimeMs)
	ctx, bucket, nodes := fakeClusterWith(t, tokens)
	setWriteWait(bucket, 10*time.Minute)
	return ctx, bucket, nodes, tokens
}

func setWriteWait(bucket *Bucket, wait time.Duration) {
	for _, method := range tokenMethods[2:] {
		waiting := bucket.cluster.waits.of(kind{bucket.name, method})
		waiting.learned, waiting.answers, waiting.answeredAt = wait, waitFirstAnswers, time.Now()
	}
}

func (f *fakeTokens) serve(n *fakeNode, method string, first *emptypb.Empty, stream grpc.ServerStream) error {
	switch method {
	case "Ring":
		ring := &rejoinpb.RingResponse{Node: n.name, Partitions: n.ring.Partitions, TokenTimeMs: f.timeMs.Load()}
		for index, member := range n.ring.Members {
			ring.Members = append(ring.Members, &rejoinpb.Member{Node: member.Node, Address: member.Address, Process: f.process.Load() + uint64(index)})
		}
		return stream.SendMsg(ring)
	case "Describe":
		properties := &rejoinpb.Properties{Exact: proto.Bool(f.isExact.Load())}
		bucket := &rejoinpb.Bucket{Properties: properties, UsesWriteTokens: f.usesWriteTokens.Load()}
		return stream.SendMsg(&rejoinpb.DescribeBucketResponse{Bucket: bucket})
	}
	var answering sync.WaitGroup
	var sending sync.Mutex
	var ending error
	for index, err := uint64(0), error(nil); err == nil; index, err = index+1, stream.RecvMsg(first) {
		write := fakeWrite{requestOf(method), n.name, stream.Context()}
		if err := proto.Unmarshal(first.ProtoReflect().GetUnknown(), write); err != nil {
			return err
		}
		respond := f.record(write)
		answering.Add(1)
		go func() {
			defer answering.Done()
			err := respond(write)
			sending.Lock()
			defer sending.Unlock()
			if reply := f.replyOf(method, index, err); reply != nil {
				_ = stream.SendMsg(reply)
			} else {
				ending = err
			}
		}()
	}
	answering.Wait()
	return ending
}

func requestOf(method string) tokenRequest {
	switch strings.TrimPrefix(method, "Batch") {
	case "Put":
		return &rejoinpb.PutRequest{}
	case "Delete":
		return &rejoinpb.DeleteRequest{}
	}
	return &rejoinpb.ApplyRequest{}
}

// replyOf is nil if the error ends the call.
func (f *fakeTokens) replyOf(method string, index uint64, err error) proto.Message {
	put, applied := &rejoinpb.PutResponse{RingHash: f.replyHash.Load()}, &rejoinpb.ApplyResponse{RingHash: f.replyHash.Load()}
	if err == nil {
		return map[string]proto.Message{
			"Put": put, "Apply": applied, "Delete": &rejoinpb.DeleteResponse{RingHash: put.RingHash},
			"BatchPut":   &rejoinpb.BatchPutResponse{Index: index, Outcome: &rejoinpb.BatchPutResponse_Response{Response: put}},
			"BatchApply": &rejoinpb.BatchApplyResponse{Index: index, Outcome: &rejoinpb.BatchApplyResponse_Response{Response: applied}},
		}[method]
	}
	failed := failureOf(err)
	if failed.reason == "" {
		return nil
	}
	item := &rejoinpb.ItemError{Code: int32(failed.code), Reason: failed.reason, Outcome: failed.outcome, WriteToken: failed.writeToken, Retry: failed.retry}
	return map[string]proto.Message{
		"BatchPut":   &rejoinpb.BatchPutResponse{Index: index, Outcome: &rejoinpb.BatchPutResponse_Error{Error: item}},
		"BatchApply": &rejoinpb.BatchApplyResponse{Index: index, Outcome: &rejoinpb.BatchApplyResponse_Error{Error: item}},
	}[method]
}

func (f *fakeTokens) record(write fakeWrite) answer {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	key := string(write.GetKey())
	f.writes[key] = append(f.writes[key], write)
	if len(f.answers[key]) == 0 {
		return stored
	}
	return f.answers[key][min(len(f.writes[key]), len(f.answers[key]))-1]
}

func (f *fakeTokens) script(key string, answers ...answer) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.answers[key] = answers
}

func (f *fakeTokens) attempts(key string) []fakeWrite {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return slices.Clone(f.writes[key])
}

// story has a word for each attempt: a letter for its token, with ! if it is the sole attempt, or - for none.
func (f *fakeTokens) story(key string) string {
	var words []string
	var seen [][]byte
	for _, write := range f.attempts(key) {
		word := "-"
		if token := write.GetWriteToken(); len(token) > 0 {
			if !slices.ContainsFunc(seen, func(other []byte) bool { return bytes.Equal(other, token) }) {
				seen = append(seen, token)
			}
			word = fmt.Sprintf("%c", 'a'+slices.IndexFunc(seen, func(other []byte) bool { return bytes.Equal(other, token) }))
		}
		if write.GetIsSoleAttempt() {
			word += "!"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func (f *fakeTokens) nodes(key string) (names []string) {
	for _, write := range f.attempts(key) {
		names = append(names, write.node)
	}
	return names
}

func stored(fakeWrite) error {
	return nil
}

func held(write fakeWrite) error {
	return freeze(write.ctx, "")
}

// broken is a proxy's error, or a connection that broke.
func broken(fakeWrite) error {
	return status.Error(codes.Unavailable, "broken")
}

func failing(code codes.Code, reason, outcome, token string) answer {
	info := &errdetails.ErrorInfo{Domain: "rejoin", Reason: reason, Metadata: map[string]string{"outcome": outcome, "write_token": token}}
	// The hint of the others follows from their code.
	if reason == tokenUnusable || reason == "FIRST_PRIMARY_UNREACHABLE" {
		info.Metadata["retry"] = retryLater
	}
	detailed, _ := status.New(code, "why").WithDetails(info)
	return func(fakeWrite) error { return detailed.Err() }
}

// heldUntil answers once the key has had so many attempts.
func (f *fakeTokens) heldUntil(key string, attempts int, then answer) answer {
	return func(write fakeWrite) error {
		for len(f.attempts(key)) < attempts && sleep(write.ctx, time.Millisecond) {
		}
		return then(write)
	}
}
