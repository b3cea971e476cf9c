// Package rejoin is the client of Rejoin, a leaderless key-value store whose conflicts are merged by WebAssembly
// that you upload.
//
// The client sends a request to a replica of its key, and tries other nodes until the request's deadline. It sends a
// write a second time only if it is certain that it cannot take effect twice. See [Error] for what remains.
package rejoin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	defaultTimeout = 5 * time.Second
	// The nodes compile and check a plugin while its upload, or its first binding, waits.
	uploadTimeout    = 10 * time.Minute
	uploadChunkBytes = 256 << 10
)

// Config says how to reach a cluster. Only Nodes is required.
type Config struct {
	// Nodes are URLs or host:port addresses. The client learns the other members from the first that answers.
	Nodes []string
	// TLS secures the connections to all nodes. Addresses with https:// need it.
	TLS *tls.Config
	// Token identifies the caller to a cluster with an access file.
	Token string
	// PrivateNetwork allows sending the token without TLS to other addresses than loopback, but never through a proxy.
	PrivateNetwork bool
	// Timeout bounds each request with all its attempts, unless its context ends earlier; 5 s by default.
	// Nodes give a get or a put 10 s at most.
	Timeout time.Duration
	// Addresses, by node name, replace those that the nodes advertise.
	Addresses map[string]string
	// DisablePipelining keeps concurrent requests to a node from sharing a stream. They then take more CPU.
	DisablePipelining bool
	// Zone is the zone whose nodes are tried first; $REJOIN_ZONE by default.
	Zone string
	// DisableWriteTokens sends no write tokens, even in a bucket that has them. A write whose node is lost then
	// ends with ErrUnknownOutcome.
	DisableWriteTokens bool
}

func (c Config) check() error {
	if len(c.Nodes) == 0 || slices.Contains(c.Nodes, "") {
		return errors.New("rejoin: an address is missing; set Config.Nodes, as in http://127.0.0.1:7001")
	}
	for _, url := range c.Nodes {
		if strings.HasPrefix(url, "https://") && c.TLS == nil {
			return fmt.Errorf("rejoin: %s needs TLS; set Config.TLS", url)
		}
	}
	if strings.ContainsFunc(c.Token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errors.New("rejoin: the token must be printable characters without spaces or a line break")
	}
	return nil
}

// Client is a client of a whole cluster, for any number of goroutines.
type Client struct {
	cluster *cluster
}

// Connect downloads the ring from one of the configured nodes. ctx bounds only this download.
func Connect(ctx context.Context, config Config) (*Client, error) {
	if err := config.check(); err != nil {
		return nil, err
	}
	if config.Timeout == 0 {
		config.Timeout = defaultTimeout
	}
	config.Zone = cmp.Or(config.Zone, os.Getenv("REJOIN_ZONE"))
	cluster, err := startCluster(ctx, config)
	if err != nil {
		return nil, err
	}
	return &Client{cluster}, nil
}

// Close ends all watches and closes the connections. Requests in flight fail.
func (c *Client) Close() {
	c.cluster.close()
}

// Bucket returns a handle to a bucket. Its existence is not checked until the first request.
func (c *Client) Bucket(name string) *Bucket {
	return &Bucket{name: name, cluster: c.cluster}
}

// Session returns a session that has seen nothing yet.
func (c *Client) Session() *Session {
	return newSession(c.cluster)
}

// CreateBucket creates a bucket; nil properties are the defaults. An existing bucket is never changed: the call is
// refused with the reason BUCKET_EXISTS. The node's warnings, such as that the resolver breaks a law of merging, go to
// the default logger of log/slog.
func (c *Client) CreateBucket(ctx context.Context, name string, properties *rejoinpb.Properties) error {
	request := &rejoinpb.CreateBucketRequest{Bucket: name, Properties: properties}
	creation := call{effect: writes, kind: kind{name, "Create"}}
	if properties.GetType() != "" || properties.GetResolver() != nil || properties.GetValidator() != nil {
		creation.timeout = uploadTimeout
	}
	return c.cluster.do(ctx, creation, func(ctx context.Context, l *link) error {
		created, err := l.buckets.Create(ctx, request)
		for _, warning := range created.GetWarnings() {
			slog.WarnContext(ctx, "rejoin: "+warning, "bucket", name)
		}
		return err
	})
}

// EnsureBucket is like [Client.CreateBucket], but succeeds if the bucket exists. It stays as it is. If it lacks the
// given type, resolver, validator, Exact or Edits, the call is refused with BUCKET_DIFFERS. Another version of a plugin,
// or any other difference, is logged. Any role in an existing bucket is enough; only an administrator may create one.
func (c *Client) EnsureBucket(ctx context.Context, name string, properties *rejoinpb.Properties) error {
	createErr := c.CreateBucket(ctx, name, properties)
	exists := Reason(createErr) == "BUCKET_EXISTS"
	if exists && properties == nil {
		return nil
	}
	if !exists && Reason(createErr) != "NOT_PERMITTED" {
		return createErr
	}
	described, err := c.Bucket(name).askDescription(ctx, c.cluster.config.Timeout)
	if err == nil {
		return c.compareBucket(ctx, name, properties, described.GetBucket().GetProperties())
	}
	if exists {
		return err
	}
	if Reason(err) == "NO_SUCH_BUCKET" {
		message := "there is no bucket " + name + ", and only an administrator may create it"
		return &Error{Class: ErrRefused, Reason: Reason(createErr), Message: message}
	}
	if errors.Is(err, ErrRefused) {
		return createErr
	}
	return err
}

// PushPlugin uploads a resolver or validator, and waits while the nodes compile and check it. It is safe to repeat.
func (c *Client) PushPlugin(ctx context.Context, wasm []byte) (plugin *rejoinpb.Plugin, err error) {
	return c.push(ctx, uploadParts(wasm, ""))
}

// PushScript is like [Client.PushPlugin], for a rule in JavaScript. The file name tags.js makes a version of the plugin
// tags. A script that breaks a law of merging is accepted; its LawCheck has a grade below 2, and says why.
func (c *Client) PushScript(ctx context.Context, fileName string, source []byte) (*rejoinpb.Plugin, error) {
	return c.push(ctx, uploadParts(source, fileName))
}

func (c *Client) push(ctx context.Context, parts []*rejoinpb.PushRequest) (plugin *rejoinpb.Plugin, err error) {
	upload := call{effect: reads, kind: kind{method: "Upload"}, timeout: uploadTimeout, isUpload: true}
	err = c.cluster.do(ctx, upload, func(ctx context.Context, l *link) error {
		stream, err := l.plugins.Upload(ctx)
		if err != nil {
			return err
		}
		sendAll(stream, parts)
		for {
			progress, err := stream.Recv()
			if err == io.EOF {
				return unavailable("", "%s ended the upload without a result", l.node.address)
			}
			if plugin = progress.GetPushed().GetPlugin(); plugin != nil || err != nil {
				logPushWarnings(ctx, progress.GetPushed())
				return err
			}
		}
	})
	return plugin, err
}

func logPushWarnings(ctx context.Context, pushed *rejoinpb.PushResponse) {
	for _, remark := range pushed.GetRemarks() {
		if warning, found := strings.CutPrefix(remark, "warning: "); found {
			slog.WarnContext(ctx, "rejoin: "+warning, "plugin", pushed.GetPlugin().GetName())
		}
	}
}

func uploadParts(content []byte, scriptName string) []*rejoinpb.PushRequest {
	digest := sha256.Sum256(content)
	start := &rejoinpb.PushStart{SizeBytes: uint64(len(content)), Sha256: hex.EncodeToString(digest[:]), ScriptName: scriptName}
	parts := []*rejoinpb.PushRequest{{Part: &rejoinpb.PushRequest_Start{Start: start}}}
	for chunk := range slices.Chunk(content, uploadChunkBytes) {
		parts = append(parts, &rejoinpb.PushRequest{Part: &rejoinpb.PushRequest_Chunk{Chunk: chunk}})
	}
	return parts
}
