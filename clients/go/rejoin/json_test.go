// Text that JSON or protobuf cannot hold.

package rejoin

import (
	"encoding/json"
	"testing"
)

func TestAStringThatIsNotUTF8IsRefusedBeforeAnythingIsSent(t *testing.T) {
	ctx, bucket, nodes := fakeCluster(t)
	set, isRefused := Set{Handle[[]any]{bucket}}, expect(t, "BAD_VALUE")
	escaped := json.RawMessage(`"\ufffd"`)
	for _, value := range []any{"\xff", "\\\xff", object{"\xff": 1}, json.RawMessage("\"\xff\""), []any{escaped, "\xff"}} {
		isRefused(set.Add(ctx, "k", value))
		isRefused(set.Contains(ctx, "k", value))
		isRefused(encodeDocument(value))
	}
	isRefused(bucket.Put(ctx, "k", nil, WithMetadata(map[string]string{"name": "\xff"})))
	expect(t, "0")(total(nodes, "Apply")+total(nodes, "Get")+total(nodes, "Put"), nil)

	for _, value := range []any{`\ufffd`, "\ufffd", []byte("\xff"), &struct{ Raw any }{object{"a": &escaped}}} {
		_, err := encodeDocument(value)
		must(t, err)
	}
}
