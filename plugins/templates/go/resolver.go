// The resolver `stock-count`, for a bucket with edits. Its documents look like this:
//
//	{"items": [{"id": "tea", "qty": 2}, {"id": "jam", "qty": 1}], "minimum": 5, "total": 3}
//
// The node merges concurrent saves by the layout, asks `resolve` about `minimum`, and lets `finish` compute the total.
//
// Invariant: `finish` leaves a finished document unchanged, and the order of the siblings never matters to `resolve`.

package main

import (
	"encoding/json"
	"errors"
	"strconv"
)

// Items are matched by `id`, and changes of a `qty` add up. Under `latest` and `whole`, the later save wins.
const layout = `{
  "fields": {
    "items": {"by": "id", "items": {"fields": {"qty": "sum"}, "others": "latest"}},
    "minimum": "single",
    "total": "whole"
  },
  "others": "latest"
}`

// An object keeps its fields as they were written, including those that this plugin does not know.
type object = map[string]json.RawMessage

// finish returns the document to store, or the reason for refusing the save.
func finish(save Save) ([]byte, error) {
	var document object
	if err := json.Unmarshal(save.Merged, &document); err != nil {
		return nil, err
	}
	var items []object
	if list, found := document["items"]; found {
		if err := json.Unmarshal(list, &items); err != nil {
			return nil, err
		}
	}
	total := 0
	for _, item := range items {
		qty, ok := quantity(item["qty"])
		if !ok {
			return nil, errors.New("each item needs a qty, a whole number from 0 to 9999")
		}
		total += qty
	}
	document["total"] = json.RawMessage(strconv.Itoa(total))
	return json.Marshal(document)
}

// If two writers change `minimum`, the higher one wins. The node asks only about conflicts that the layout
// leaves open, and takes only those fields from the answer.
func resolve(key []byte, siblings []Sibling, _, params []byte) Resolution {
	highest := 0
	for _, sibling := range siblings {
		var document object
		err := json.Unmarshal(sibling.Value, &document)
		minimum, ok := quantity(document["minimum"])
		if err != nil || !ok {
			return KeepSiblings("stock-count merges only a minimum from 0 to 9999")
		}
		highest = max(highest, minimum)
	}
	return Merged([]byte(`{"minimum":` + strconv.Itoa(highest) + `}`))
}

// quantity reads a whole number from 0 to 9999.
func quantity(field json.RawMessage) (int, bool) {
	number, err := strconv.Atoi(string(field))
	return number, err == nil && number >= 0 && number <= 9999
}

var description = Description{
	Name:    "stock-count",
	Version: "0.1.0",
	Laws:    Commutative | Associative | Idempotent,
	Layout:  layout,
	// The law check starts from these siblings.
	Samples: [][]string{{`{"minimum":12}`, `{"minimum":5}`}},
}

// checkParams answers with a message if the params are not good.
func checkParams(params []byte) string {
	if len(params) == 0 {
		return ""
	}
	return "stock-count takes no params; bind the bucket with empty params"
}
