// The origin of the cluster that a client belongs to. Every request names it, and a node of another cluster refuses.
//
// cluster.go decides which origin that is.

package rejoin

import (
	"context"
	"sync/atomic"
)

const originHeader = "rejoin-origin"

// pinnedOrigin is shared by all connections of a client. It is empty until a node has named one.
type pinnedOrigin struct {
	text atomic.Value
}

type originKey struct{}

// withOrigin makes a call name this origin instead of the pinned one. Any node accepts the empty origin.
func withOrigin(ctx context.Context, origin string) context.Context {
	return context.WithValue(ctx, originKey{}, origin)
}

func (p *pinnedOrigin) get() string {
	origin, _ := p.text.Load().(string)
	return origin
}

func (p *pinnedOrigin) set(origin string) {
	p.text.Store(origin)
}

// GetRequestMetadata is what gRPC calls at the start of each unary call and each stream.
func (p *pinnedOrigin) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	origin, isNamed := ctx.Value(originKey{}).(string)
	if !isNamed {
		origin = p.get()
	}
	if origin == "" {
		return nil, nil
	}
	return map[string]string{originHeader: origin}, nil
}

func (*pinnedOrigin) RequireTransportSecurity() bool {
	return false
}
