// The JSON of operations and queries.
//
// Invariant: the bytes are those of json.Marshal. Nodes recognise a retry by them.

package rejoin

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
)

func encodeJSON(ctx context.Context, bucket string, value any) ([]byte, error) {
	encoded, err := json.Marshal(value)
	// Marshal writes this escape only in place of an invalid byte. The second search skips escaped backslashes.
	replacement := []byte(`\ufffd`)
	if bytes.Contains(encoded, replacement) && bytes.Contains(bytes.ReplaceAll(encoded, []byte(`\\`), nil), replacement) {
		slog.WarnContext(ctx, "rejoin: a string is not UTF-8, and JSON has U+FFFD in place of its invalid bytes", "bucket", bucket)
	}
	return encoded, err
}
