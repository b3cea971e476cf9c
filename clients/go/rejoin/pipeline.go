// Lets the concurrent calls to one node share a stream, and decides when one is opened. pipeline.proto has the rules.
//
// Invariant: no call waits for a stream, and a call becomes unary only if it can never start on the stream.

package rejoin

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// These are set by pipeline.proto.
const (
	readyTimeout = 2 * time.Second
	reopenAfter  = 30 * time.Second
)

var pipelinedMethods = map[string]rejoinpb.PipelineMethod{
	"/rejoin.v1.Kv/Get":    rejoinpb.PipelineMethod_PIPELINE_METHOD_GET,
	"/rejoin.v1.Kv/Put":    rejoinpb.PipelineMethod_PIPELINE_METHOD_PUT,
	"/rejoin.v1.Kv/Apply":  rejoinpb.PipelineMethod_PIPELINE_METHOD_APPLY,
	"/rejoin.v1.Kv/Delete": rejoinpb.PipelineMethod_PIPELINE_METHOD_DELETE,
	"/rejoin.v1.Kv/Scan":   rejoinpb.PipelineMethod_PIPELINE_METHOD_SCAN,
}

// pipeline stands between a stub and its connection. Its streams end when the connection is closed.
type pipeline struct {
	*grpc.ClientConn
	// Waits for the connection. An error proves that nothing was sent.
	connect    func(context.Context) *Error
	inProgress atomic.Int32

	mutex       sync.Mutex // Guards the fields below.
	latest      *sharedStream
	allowance   *allowance
	isOpening   bool
	pausedUntil time.Time
}

type unaryKey struct{}

// withoutPipeline is for every attempt after the first. A proxy keeps the stream at the node that failed or is late.
func withoutPipeline(ctx context.Context) context.Context {
	return context.WithValue(ctx, unaryKey{}, true)
}

func (p *pipeline) Invoke(ctx context.Context, path string, request, reply any, options ...grpc.CallOption) error {
	method, isPipelined := pipelinedMethods[path]
	if !isPipelined || ctx.Value(unaryKey{}) != nil {
		return p.ClientConn.Invoke(ctx, path, request, reply, options...)
	}
	isConcurrent := p.inProgress.Add(1) > 1
	defer p.inProgress.Add(-1)
	if stream := p.stream(isConcurrent); stream != nil {
		if err := stream.call(ctx, method, request.(proto.Message), reply.(proto.Message)); err != errNotStarted {
			return err
		}
		if ctx.Err() != nil {
			return unavailable("", "the context ended before the request was sent")
		}
		// The stream may have ended with its connection.
		if failed := p.connect(ctx); failed != nil {
			return failed
		}
	}
	return p.ClientConn.Invoke(ctx, path, request, reply, options...)
}

// stream returns the stream that takes calls. If there is none, one may be opened for later calls.
func (p *pipeline) stream(mayOpen bool) *sharedStream {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.latest != nil && !p.latest.isDraining.Load() {
		return p.latest
	}
	if mayOpen && !p.isOpening && time.Now().After(p.pausedUntil) {
		p.isOpening = true
		go p.run(p.allowance)
	}
	return nil
}

func (p *pipeline) run(allowed *allowance) {
	allowed.grow(p.open)
	ctx, end := context.WithCancel(context.Background())
	defer end()
	stream := p.handshake(ctx, end, allowed)
	if stream == nil {
		p.pause()
	}
	p.mutex.Lock()
	p.latest, p.isOpening = stream, false
	p.mutex.Unlock()
	if stream != nil {
		stream.run(p.pause)
	}
}

func (p *pipeline) pause() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.pausedUntil = time.Now().Add(reopenAfter)
	p.allowance = &allowance{} // The cause may be a proxy whose limit has been lowered.
}

func (p *pipeline) open(ctx context.Context) (pipelineRPC, error) {
	return rejoinpb.NewPipelineClient(p.ClientConn).Calls(ctx)
}

func (p *pipeline) handshake(ctx context.Context, end context.CancelFunc, allowed *allowance) *sharedStream {
	if allowed.provenBytes.Load() == 0 {
		return nil
	}
	start := time.Now()
	timer := time.AfterFunc(readyTimeout, end)
	defer timer.Stop()
	rpc, err := p.open(ctx)
	if err != nil || rpc.Send(&rejoinpb.PipelineCallsRequest{}) != nil {
		return nil
	}
	first, err := rpc.Recv()
	if err != nil || first.Ready == nil || first.Closing != nil || !timer.Stop() {
		return nil
	}
	return newSharedStream(rpc, end, first.Ready, time.Since(start), allowed)
}
