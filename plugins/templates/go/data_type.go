// The data type `vote-count`: a poll. The operation is `{"vote": "tea"}`, and the view is `{"tea":2}`.
//
// Invariant: only one actor changes each entry of the state, so merging keeps the newer of two entries.

package main

import (
	"encoding/json"
	"slices"
)

// The law check makes its states from `operations`, so there are no samples.
var description = Description{
	Name:    "vote-count",
	Version: "0.1.0",
	Laws:    Commutative | Associative | Idempotent,
}

// State has, for each choice and actor, the counter of the actor's last vote and the number of its votes.
type State map[string]map[string][2]uint64

// apply gets a nil state if the key has no value.
func apply(key, state, operation []byte, by Writer, params []byte) (Applied, *Refusal) {
	var fields map[string]*string
	if json.Unmarshal(operation, &fields) != nil || len(fields) != 1 || fields["vote"] == nil {
		return Applied{}, &Refusal{"unknown-operation", `the only operation is {"vote": "CHOICE"}`}
	}
	choice := *fields["vote"]
	var entry [2]uint64
	if state != nil {
		known, refusal := decode(state)
		if refusal != nil {
			return Applied{}, refusal
		}
		entry = known[choice][by.Actor]
	}
	// A retry of an operation that the state already holds must change nothing.
	if by.Counter > entry[0] {
		entry = [2]uint64{by.Counter, entry[1] + 1}
	}
	// A vote does not depend on other actors' votes. An operation that removes them would.
	return Applied{Delta: encode(State{choice: {by.Actor: entry}}), NeedsLatest: false}, nil
}

func view(key, state, params []byte) (Shown, *Refusal) {
	known, refusal := decode(state)
	if refusal != nil {
		return Shown{}, refusal
	}
	totals := map[string]uint64{}
	for choice, actors := range known {
		for _, entry := range actors {
			totals[choice] += entry[1]
		}
	}
	return Shown{encode(totals), "application/json"}, nil
}

func operations(params []byte) []string {
	return []string{`{"vote":"tea"}`, `{"vote":"coffee"}`}
}

func resolve(key []byte, siblings []Sibling, ancestor, params []byte) Resolution {
	merged := State{}
	for _, sibling := range siblings {
		state, refusal := decode(sibling.Value)
		if refusal != nil {
			return KeepSiblings(refusal.Message)
		}
		for choice, actors := range state {
			if merged[choice] == nil {
				merged[choice] = map[string][2]uint64{}
			}
			for actor, entry := range actors {
				if known := merged[choice][actor]; slices.Compare(entry[:], known[:]) >= 0 {
					merged[choice][actor] = entry
				}
			}
		}
	}
	return Merged(encode(merged))
}

// checkParams answers with a message if the params are not good.
func checkParams(params []byte) string {
	if len(params) == 0 {
		return ""
	}
	return "vote-count takes no params; bind the bucket with empty params"
}

func decode(bytes []byte) (State, *Refusal) {
	var state State
	if json.Unmarshal(bytes, &state) != nil || state == nil {
		return nil, &Refusal{"invalid-state", "this is not the state of a poll"}
	}
	return state, nil
}

// encode sorts the keys of maps, so equal states have equal bytes.
func encode(value any) []byte {
	bytes, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return bytes
}
