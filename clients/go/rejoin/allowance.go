// How many bytes a stream to one address may carry.
//
// A proxy counts a whole stream as one request body, and cuts it off at its limit with the calls in flight. So the limit
// is found with trial streams, which carry only padding.
//
// Invariant: the allowance is never more than a trial stream has carried to the node.

package rejoin

import (
	"context"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	// One message of padding, and the first allowance: small, because every client that pipelines sends it.
	paddingBytes = 16_000
	// Four trials reach a node's own limit.
	allowanceGrowth = 4
	// A proxy logs each trial that it cuts off, and its limit rarely changes.
	trialRetryAfter = 5 * time.Minute
)

// allowance starts at nothing, and grows while streams use it up.
type allowance struct {
	provenBytes, wantedBytes atomic.Uint64
	// Only grow uses it, and a pipeline opens one stream at a time.
	retryAt time.Time
}

func (a *allowance) onUsedUp(streamBytesMax uint64) {
	a.wantedBytes.Store(min(allowanceGrowth*a.provenBytes.Load(), streamBytesMax))
}

// grow runs a trial, if one is due.
func (a *allowance) grow(open func(context.Context) (pipelineRPC, error)) {
	wantedBytes := max(a.wantedBytes.Load(), paddingBytes)
	if wantedBytes <= a.provenBytes.Load() || time.Now().Before(a.retryAt) {
		return
	}
	messages := (wantedBytes + paddingBytes - 1) / paddingBytes
	ctx, end := context.WithCancel(context.Background())
	defer end()
	defer time.AfterFunc(readyTimeout, end).Stop()
	if rpc, err := open(ctx); err == nil && carries(rpc, int(messages)) {
		a.provenBytes.Store(messages * paddingBytes)
	} else {
		a.retryAt = time.Now().Add(trialRetryAfter)
	}
}

// carries reports whether the node ends the stream without closing or an error. It has then read all of it.
func carries(rpc pipelineRPC, messages int) bool {
	// A node ignores the cancellation of a call that it does not know. This id takes ten bytes.
	padding := &rejoinpb.PipelineCallsRequest{Cancel: slices.Repeat([]uint64{math.MaxUint64}, paddingBytes/10)}
	sendAll(rpc, slices.Repeat([]*rejoinpb.PipelineCallsRequest{padding}, messages))
	if first, err := rpc.Recv(); err != nil || first.Ready == nil || first.Closing != nil {
		return false
	}
	_, err := rpc.Recv()
	return err == io.EOF
}
