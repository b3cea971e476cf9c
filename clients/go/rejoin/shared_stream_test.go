// The rules of a shared stream, in orders of events that a real node does not show on demand.

package rejoin

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

type scriptedNode struct {
	received   chan *rejoinpb.PipelineCallsRequest
	replies    chan *rejoinpb.PipelineCallsResponse
	ending     error
	halfClosed chan struct{}
	stream     *sharedStream
}

func newScriptedNode(t *testing.T) *scriptedNode {
	n := &scriptedNode{
		received:   make(chan *rejoinpb.PipelineCallsRequest, 16),
		replies:    make(chan *rejoinpb.PipelineCallsResponse),
		halfClosed: make(chan struct{}),
		ending:     failedWith(t, codes.Unavailable, "rejoin", "NOT_STORED", "not-stored"),
	}
	limits := &rejoinpb.PipelineReady{CallsMax: 3, CallBytesMax: 1000, WindowBytesMax: 1000, StreamBytesMax: 1000}
	allowed := &allowance{}
	allowed.grow(behindBodyLimit(1 << 20))
	n.stream = newSharedStream(n, func() {}, limits, 0, allowed)
	go n.stream.run(func() {})
	return n
}

func (n *scriptedNode) Send(message *rejoinpb.PipelineCallsRequest) error {
	n.received <- message
	return nil
}

func (n *scriptedNode) CloseSend() error {
	close(n.halfClosed)
	return nil
}

func (n *scriptedNode) Recv() (*rejoinpb.PipelineCallsResponse, error) {
	if message, ok := <-n.replies; ok {
		return message, nil
	}
	return nil, n.ending
}

// put returns once the call is sent or has ended.
func (n *scriptedNode) put(ctx context.Context, timeout time.Duration) <-chan error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	outcome := make(chan error, 1)
	go func() {
		defer cancel()
		outcome <- n.stream.call(ctx, rejoinpb.PipelineMethod_PIPELINE_METHOD_PUT, &rejoinpb.PutRequest{}, &rejoinpb.PutResponse{})
	}()
	select {
	case <-n.received:
	case <-ctx.Done():
	}
	return outcome
}

// limitedBody is a stream to a node behind a proxy that cuts off a request body.
type limitedBody struct {
	bytesLeft int
	isReady   bool
}

func behindBodyLimit(limitBytes int) func(context.Context) (pipelineRPC, error) {
	return func(context.Context) (pipelineRPC, error) { return &limitedBody{bytesLeft: limitBytes}, nil }
}

func (b *limitedBody) Send(message *rejoinpb.PipelineCallsRequest) error {
	b.bytesLeft -= proto.Size(message)
	return nil
}

func (b *limitedBody) CloseSend() error {
	return nil
}

func (b *limitedBody) Recv() (*rejoinpb.PipelineCallsResponse, error) {
	switch {
	case !b.isReady:
		b.isReady = true
		return &rejoinpb.PipelineCallsResponse{Ready: &rejoinpb.PipelineReady{}}, nil
	case b.bytesLeft < 0:
		return nil, status.Error(codes.Internal, "the stream was reset")
	default:
		return nil, io.EOF
	}
}

func TestOnlyCallsThatNeverStartAreHandedBack(t *testing.T) {
	n := newScriptedNode(t)
	put := func() <-chan error { return n.put(context.Background(), time.Minute) }
	answered, lost, declined, beyondLimit := put(), put(), put(), put()
	if err := <-beyondLimit; err != errNotStarted {
		t.Errorf("the fourth call got %v", err)
	}
	n.replies <- &rejoinpb.PipelineCallsResponse{Closing: &rejoinpb.PipelineClosing{LastId: 2}}
	n.replies <- &rejoinpb.PipelineCallsResponse{Replies: []*rejoinpb.PipelineReply{{Id: 1}, {Id: 2, More: true}}}
	close(n.replies)
	must(t, <-answered)
	if err := <-declined; err != errNotStarted {
		t.Errorf("the declined call got %v", err)
	}
	if err := <-lost; status.Code(err) != codes.Unavailable || failureOf(err).classify(writes).Class != ErrUnknownOutcome {
		t.Errorf("the lost call got %v", err)
	}
}

func TestACancellationOrADeadlineEndsOnlyItsOwnCall(t *testing.T) {
	n := newScriptedNode(t)
	defer close(n.replies)
	ctx, cancel := context.WithCancel(context.Background())
	cancelled, patient := n.put(ctx, time.Minute), n.put(context.Background(), time.Minute)
	cancel()
	if err, message := <-cancelled, <-n.received; status.Code(err) != codes.Canceled || !slices.Equal(message.Cancel, []uint64{1}) {
		t.Errorf("the cancelled call got %v, and sent %v", err, message)
	}
	// On a busy machine the time may be up before the call is sent.
	if err := <-n.put(context.Background(), 50*time.Millisecond); status.Code(err) != codes.DeadlineExceeded && err != errNotStarted {
		t.Errorf("the hurried call got %v", err)
	}
	n.replies <- &rejoinpb.PipelineCallsResponse{Replies: []*rejoinpb.PipelineReply{{Id: 1}, {Id: 3}, {Id: 2}}}
	must(t, <-patient)
}

func TestAStreamWhoseNodeIsSilentIsHalfClosedAndStillAwaitsItsCalls(t *testing.T) {
	n := newScriptedNode(t)
	defer close(n.replies)
	sent := n.put(context.Background(), time.Minute)
	select {
	case <-n.halfClosed:
	case <-time.After(30 * time.Second):
		t.Fatal("the stream still takes calls")
	}
	if err := <-n.put(context.Background(), time.Minute); err != errNotStarted {
		t.Errorf("the later call got %v", err)
	}
	n.replies <- &rejoinpb.PipelineCallsResponse{Replies: []*rejoinpb.PipelineReply{{Id: 1}}}
	must(t, <-sent)
}

func TestAStreamCarriesNoMoreThanATrialHas(t *testing.T) {
	limits := &rejoinpb.PipelineReady{CallsMax: 3, WindowBytesMax: 1_000_000, StreamBytesMax: 1_000_000}
	for limitBytes, provenBytes := range map[int]uint64{8192: 0, 102_400: 64_000, 1 << 20: 1_008_000} {
		allowed := &allowance{}
		for range 6 {
			allowed.grow(behindBodyLimit(limitBytes))
			stream := newSharedStream(nil, func() {}, limits, 0, allowed)
			call := &rejoinpb.PipelineCall{Request: make([]byte, min(allowed.provenBytes.Load(), 999_000))}
			if stream.enqueue(call) != nil && allowed.provenBytes.Load() < 999_000 {
				t.Fatalf("a stream took more than its allowance of %d bytes", allowed.provenBytes.Load())
			}
		}
		if found := allowed.provenBytes.Load(); found != provenBytes {
			t.Errorf("behind a limit of %d bytes the allowance is %d", limitBytes, found)
		}
	}
}

func TestAPartOfABatchStaysBelowTheDefaultBodySizeOfNginxUnlessItIsOneItem(t *testing.T) {
	var requests []*rejoinpb.PutRequest
	for _, size := range append([]int{1 << 20, 600_000, 600_000}, slices.Repeat([]int{1}, 258)...) {
		requests = append(requests, &rejoinpb.PutRequest{Value: make([]byte, size)})
	}
	var lengths []int
	for _, part := range partsOf(requests) {
		lengths = append(lengths, len(part))
	}
	if !slices.Equal(lengths, []int{1, 1, 256, 3}) {
		t.Errorf("the parts have %v items", lengths)
	}
}
