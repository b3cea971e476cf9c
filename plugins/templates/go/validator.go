// The validator `owner-only`: each value names its owner, and only the owner may change or delete it.

package main

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

var description = Description{
	Name:    "owner-only",
	Version: "0.1.0",
	// The level. Without it, a node shows no caller, no previous value and no deletes.
	Validates: "stored",
}

// validate returns nil to accept the write.
func validate(write Write) *Refusal {
	// These two come from the cluster itself, so there is no caller to check.
	if write.Action == Merge || write.Action == Check {
		return nil
	}
	if write.Caller == "" {
		return Refuse("no-caller", "this bucket needs an authenticated caller")
	}
	if write.IsDocument {
		return Refuse("not-json", "a binary document cannot name an owner")
	}
	previous, next := write.Previous, write.Next
	if previous != nil && textField(previous.Data, "owner") != write.Caller {
		return Refuse("not-owner", "only the owner may change this key")
	}
	if next == nil {
		return nil // The owner deletes the key.
	}
	if textField(next.Data, "owner") != write.Caller {
		return Refuse("wrong-owner", "the value must be JSON whose `owner` is the caller")
	}

	// The rest shows the other parts of a write. If you delete it, delete the fixtures named example-* too.
	if closed := textField(write.Params, "closed"); closed != "" && bytes.HasPrefix(write.Key, []byte(closed)) {
		return Refuse("closed", "keys with this prefix take no new values")
	}
	if len(write.Operation) > 500 {
		return Refuse("large-operation", "an operation may have 500 bytes")
	}
	keepsExpiry := previous != nil && previous.ExpiresAtMs == next.ExpiresAtMs
	if !keepsExpiry && next.ExpiresAtMs != 0 && next.ExpiresAtMs < write.NowMs+60_000 {
		return Refuse("short-life", "a new expiry must be at least a minute away")
	}
	if previous != nil && previous.ContentType != next.ContentType {
		return Refuse("content-type", "the content type may not change")
	}
	if previous != nil && previous.Metadata["origin"] != next.Metadata["origin"] {
		return Refuse("origin", "the metadata `origin` may not change")
	}
	return nil
}

// Runs when the validator is bound to a bucket, and says what is wrong with the params.
func checkParams(params []byte) string {
	if len(params) > 0 && textField(params, "closed") == "" {
		return "the params must be empty, or JSON with a key prefix in the field `closed`"
	}
	return ""
}

// A string field of a JSON object. Empty if there is no such field, or the value is not JSON.
func textField(data []byte, name string) string {
	// Not a struct: encoding/json would also take "Owner" for "owner", which other readers do not.
	var fields map[string]json.RawMessage
	var text string
	if !utf8.Valid(data) || json.Unmarshal(data, &fields) != nil || json.Unmarshal(fields[name], &text) != nil {
		return ""
	}
	return text
}
