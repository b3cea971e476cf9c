// Tells an application's changes from those that its types make when they read and write a document: rounded numbers,
// dropped fields and added defaults.
//
// Invariant: what the application has left as it was read is the same in both documents of a save.

package rejoin

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
)

// align returns the "from" and "to" of a save. seen is stored after decoding and encoding, and edited is the same after
// the changes.
func align(stored, seen, edited []byte) (from, to []byte, err error) {
	var values [3]any
	for index, document := range [][]byte{stored, seen, edited} {
		if values[index], err = decodeDocument[any](document); err != nil {
			return nil, nil, err
		}
	}
	before, after := alignValues(values[0], values[1], values[2])
	if from, err = encodeDocument(before); err == nil {
		to, err = encodeDocument(after)
	}
	return from, to, err
}

func alignValues(stored, seen, edited any) (from, to any) {
	if all := allOf[map[string]any](stored, seen, edited); all != nil {
		return alignFields(all[0], all[1], all[2])
	}
	if all := allOf[[]any](stored, seen, edited); all != nil {
		return alignItems(all[0], all[1], all[2])
	}
	return stored, edited
}

func alignFields(stored, seen, edited map[string]any) (from, to map[string]any) {
	from, to = stored, maps.Clone(stored)
	for name := range seen {
		if _, isKept := edited[name]; !isKept {
			delete(to, name)
		}
	}
	for name, value := range edited {
		old, wasSeen := seen[name]
		if wasSeen && reflect.DeepEqual(old, value) {
			continue
		}
		if original, isStored := stored[name]; isStored {
			from[name], value = alignValues(original, old, value)
		}
		to[name] = value
	}
	return from, to
}

// Only the node knows which field identifies an item, so a changed one goes as the application has seen it.
func alignItems(stored, from, to []any) ([]any, []any) {
	name := func(item any) string {
		encoded, _ := json.Marshal(item) // It was decoded from JSON.
		return string(encoded)
	}
	places := map[string][]int{}
	for index, item := range to {
		key := name(item)
		places[key] = append(places[key], index)
	}
	var missing []int
	added := len(to)
	for index, item := range stored[:min(len(stored), len(from))] {
		if !agrees(item, from[index]) {
			continue // The application's type may have sorted the items.
		}
		if key := name(from[index]); len(places[key]) > 0 {
			from[index], to[places[key][0]] = item, item
			places[key] = places[key][1:]
			added--
		} else {
			missing = append(missing, index)
		}
	}
	for _, index := range missing {
		if _, isObject := from[index].(map[string]any); isObject && added > 0 {
			dropDefaults(stored[index], from[index])
		} else {
			from[index] = stored[index]
		}
	}
	return from, to
}

// agrees says whether seen can be what stored was read as. A null may have become anything, and a list may have been
// sorted.
func agrees(stored, seen any) bool {
	if all := allOf[map[string]any](stored, seen); all != nil {
		for name, value := range all[0] {
			_, isList := value.([]any)
			if other, isKnown := all[1][name]; isKnown && value != nil && !isList && !agrees(value, other) {
				return false
			}
		}
		return true
	}
	if all := allOf[[]any](stored, seen); all != nil {
		return slices.EqualFunc(all[0], all[1], agrees)
	}
	if all := allOf[json.Number](stored, seen); all != nil {
		// Out of range, it is infinite, and has no encoding.
		rounded, _ := strconv.ParseFloat(string(all[0]), 64)
		encoded, _ := json.Marshal(rounded)
		return all[0] == all[1] || string(encoded) == string(all[1])
	}
	return stored == seen
}

// A node would take a change to a field that it lacks for one that a removal has voided.
func dropDefaults(stored, seen any) {
	if all := allOf[map[string]any](stored, seen); all != nil {
		for name, value := range all[1] {
			if original, isStored := all[0][name]; isStored {
				dropDefaults(original, value)
			} else {
				delete(all[1], name)
			}
		}
	}
	if all := allOf[[]any](stored, seen); all != nil {
		for index := range min(len(all[0]), len(all[1])) {
			if agrees(all[0][index], all[1][index]) {
				dropDefaults(all[0][index], all[1][index])
			}
		}
	}
}

// allOf returns nil unless every value is a T.
func allOf[T any](values ...any) (all []T) {
	for _, value := range values {
		typed, ok := value.(T)
		if !ok {
			return nil
		}
		all = append(all, typed)
	}
	return all
}
