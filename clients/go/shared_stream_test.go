// The rules of a shared stream, in orders of events that a real node does not show on demand.

package rejoin

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rejoin/rejoinpb"
)

type scriptedNode struct {
	received chan *rejoinpb.PipelineCallsRequest
	replies  chan *rejoinpb.PipelineCallsResponse
	ending   error
	stream   *sharedStream
}

func newScriptedNode(t *testing.T) *scriptedNode {
	n := &scriptedNode{
		received: make(chan *rejoinpb.PipelineCallsRequest, 16),
		replies:  make(chan *rejoinpb.PipelineCallsResponse),
		ending:   failedWith(t, codes.Unavailable, "rejoin", "NOT_STORED", "not-stored"),
	}
	limits := &rejoinpb.PipelineReady{CallsMax: 3, CallBytesMax: 1000, WindowBytesMax: 1000, StreamBytesMax: 1000}
	n.stream = newSharedStream(n, func() {}, limits, 0)
	go n.stream.run(func() {})
	return n
}

func (n *scriptedNode) Send(message *rejoinpb.PipelineCallsRequest) error {
	n.received <- message
	return nil
}

func (n *scriptedNode) CloseSend() error {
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
