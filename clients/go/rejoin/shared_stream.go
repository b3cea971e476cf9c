// The calls on one stream of a pipeline, from its ready message to its end.
//
// Invariant: a call ends with errNotStarted only if it was never sent, or the node has said that it never starts.

package rejoin

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// These are set by pipeline.proto.
const (
	callOverheadBytes    = 64
	timeoutHandshakesMin = 10
)

// How long a stream takes calls. A proxy keeps a stream at its node even if that is frozen, and ends it at an idle
// timeout or some time after a reload. A unary call is routed and timed afresh.
const streamAgeMax = 2 * time.Second

var errNotStarted = errors.New("the call never starts on this stream")

type pipelineRPC = stream[*rejoinpb.PipelineCallsRequest, *rejoinpb.PipelineCallsResponse]

type sharedStream struct {
	rpc        pipelineRPC
	end        context.CancelFunc
	limits     *rejoinpb.PipelineReady
	allowance  *allowance
	readyAt    time.Time
	timeoutMin time.Duration
	// It takes no more calls. Set only with the mutex held.
	isDraining atomic.Bool

	mutex                    sync.Mutex // Guards the fields below.
	hasOutput                sync.Cond
	output                   *rejoinpb.PipelineCallsRequest
	calls                    map[uint64]*sharedCall
	lastID, lastSentID       uint64
	windowBytes, streamBytes uint64
}

type sharedCall struct {
	id, sizeBytes uint64
	response      []byte
	outcome       chan error
}

func newSharedStream(rpc pipelineRPC, end context.CancelFunc, limits *rejoinpb.PipelineReady, handshake time.Duration, allowed *allowance) *sharedStream {
	s := &sharedStream{
		rpc: rpc, end: end, limits: limits, allowance: allowed, readyAt: time.Now(), timeoutMin: timeoutHandshakesMin * handshake,
		output: &rejoinpb.PipelineCallsRequest{}, calls: map[uint64]*sharedCall{},
	}
	s.hasOutput.L = &s.mutex
	return s
}

// call fails as the unary call would, or with errNotStarted.
func (s *sharedStream) call(ctx context.Context, method rejoinpb.PipelineMethod, request, reply proto.Message) error {
	deadline, _ := ctx.Deadline()
	isTooLarge := proto.Size(request)+callOverheadBytes > int(s.limits.CallBytesMax)
	if isTooLarge || ctx.Err() != nil || time.Until(deadline) < s.timeoutMin {
		return errNotStarted
	}
	encoded, err := proto.Marshal(request)
	if err != nil {
		return errNotStarted
	}
	deadlineMs := uint64(max(1, deadline.Sub(s.readyAt).Milliseconds()))
	call := s.enqueue(&rejoinpb.PipelineCall{Method: method, Request: encoded, DeadlineMs: deadlineMs})
	if call == nil {
		return errNotStarted
	}
	select {
	case err = <-call.outcome:
	case <-ctx.Done():
		s.mutex.Lock()
		s.abandon(call, status.FromContextError(ctx.Err()).Err())
		s.mutex.Unlock()
		err = <-call.outcome
	}
	if err != nil {
		return err
	}
	return proto.Unmarshal(call.response, reply)
}

// run carries calls until the stream ends or is drained.
func (s *sharedStream) run(onLoss func()) {
	go s.send()
	aging := time.AfterFunc(streamAgeMax, func() {
		s.mutex.Lock()
		defer s.mutex.Unlock()
		s.drain()
	})
	defer aging.Stop()
	message, err := s.rpc.Recv()
	for ; err == nil; message, err = s.rpc.Recv() {
		s.onMessage(message)
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(s.calls) > len(s.output.Calls) {
		onLoss()
	}
	for _, call := range s.calls {
		// The stream's own status says nothing about the calls that it carried.
		s.abandon(call, status.Errorf(codes.Unavailable, "the stream ended before the call was answered: %v", err))
	}
	s.drain()
}

// enqueue returns nil if the stream has no room for the call.
func (s *sharedStream) enqueue(message *rejoinpb.PipelineCall) *sharedCall {
	sizeBytes := uint64(len(message.Request) + callOverheadBytes)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.streamBytes+sizeBytes > min(s.limits.StreamBytesMax, s.allowance.provenBytes.Load()) {
		s.allowance.onUsedUp(s.limits.StreamBytesMax)
		s.drain()
	}
	if s.isDraining.Load() || len(s.calls) >= int(s.limits.CallsMax) || s.windowBytes+sizeBytes > uint64(s.limits.WindowBytesMax) {
		return nil
	}
	s.windowBytes += sizeBytes
	s.streamBytes += sizeBytes
	s.lastID++
	message.Id = s.lastID
	call := &sharedCall{id: s.lastID, sizeBytes: sizeBytes, outcome: make(chan error, 1)}
	s.calls[call.id] = call
	s.output.Calls = append(s.output.Calls, message)
	s.hasOutput.Signal()
	return call
}

// send stops at the first error. The receiving side notices that the stream has ended.
func (s *sharedStream) send() {
	for message := s.takeOutput(); message != nil; message = s.takeOutput() {
		if s.rpc.Send(message) != nil {
			return
		}
		runtime.Gosched() // Callers that are ready to run then share the next message.
	}
	_ = s.rpc.CloseSend()
}

// takeOutput waits for the next message, and returns nil after the last.
func (s *sharedStream) takeOutput() *rejoinpb.PipelineCallsRequest {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for len(s.output.Calls)+len(s.output.Cancel) == 0 {
		if s.isDraining.Load() {
			return nil
		}
		s.hasOutput.Wait()
	}
	message := s.output
	s.output = &rejoinpb.PipelineCallsRequest{}
	s.lastSentID = s.lastID
	return message
}

func (s *sharedStream) onMessage(message *rejoinpb.PipelineCallsResponse) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for _, reply := range message.Replies {
		switch call := s.calls[reply.Id]; {
		case call == nil:
		case reply.Error != nil:
			s.finish(call, errorOfReply(reply.Error))
		case len(call.response)+len(reply.Response) > replyBytesMax:
			s.abandon(call, status.Errorf(codes.ResourceExhausted, "the reply has over %d bytes", replyBytesMax))
		default:
			call.response = append(call.response, reply.Response...)
			if !reply.More {
				s.finish(call, nil)
			}
		}
	}
	if message.Closing != nil {
		for id, call := range s.calls {
			if id > message.Closing.LastId {
				s.finish(call, errNotStarted)
			}
		}
		s.drain()
	}
}

// abandon, finish and drain need the mutex.
func (s *sharedStream) abandon(call *sharedCall, err error) {
	switch {
	case s.calls[call.id] == nil:
	case call.id > s.lastSentID:
		s.finish(call, errNotStarted)
	default:
		s.output.Cancel = append(s.output.Cancel, call.id)
		s.hasOutput.Signal()
		s.finish(call, err)
	}
}

func (s *sharedStream) finish(call *sharedCall, err error) {
	delete(s.calls, call.id)
	if call.id > s.lastSentID {
		s.output.Calls = slices.DeleteFunc(s.output.Calls, func(unsent *rejoinpb.PipelineCall) bool { return unsent.Id == call.id })
	}
	s.windowBytes -= call.sizeBytes
	call.outcome <- err
	if s.isDraining.Load() {
		s.drain()
	}
}

func (s *sharedStream) drain() {
	s.isDraining.Store(true)
	s.hasOutput.Signal()
	if len(s.calls) == 0 {
		s.end()
	}
}

func errorOfReply(failed *rejoinpb.PipelineError) error {
	detailed := &statuspb.Status{}
	if proto.Unmarshal(failed.Details, detailed) != nil {
		detailed.Reset()
	}
	detailed.Code, detailed.Message = failed.Code, failed.Message
	if codes.Code(failed.Code) == codes.OK {
		detailed.Code = int32(codes.Unknown) // OK would make a nil error.
	}
	return status.ErrorProto(detailed)
}
