// The resolver `line-union`: the union of the lines of all siblings, sorted, each once.
// If the bucket retains ancestors, a line that one sibling has removed stays removed.
//
// Invariant: the answer depends on the values alone, never on the order of the siblings. There is no clock
// and no randomness here, and a map must not be ranged over before its keys are sorted.

package main

import (
	"bytes"
	"slices"
)

var description = Description{
	Name:    "line-union",
	Version: "0.1.0",
	Laws:    Commutative | Associative | Idempotent,
	// Calls that the server tries the laws on, in canonical order: by value.
	Samples: [][]string{{"apple\npear", "pear\nplum"}, {"", "apple", "quince"}},
	// Asks for the ancestor. Remove it if your rule does not use one.
	ThreeWay: true,
}

// checkParams answers with a message if the params are not good.
func checkParams(params []byte) string {
	if len(params) == 0 {
		return ""
	}
	return "line-union takes no params; bind the bucket with empty params"
}

// resolve merges the siblings. The ancestor is nil if there is none.
func resolve(key []byte, siblings []Sibling, ancestor, params []byte) Resolution {
	old := lines(ancestor)
	var all [][]byte
	removed := map[string]bool{}
	for _, sibling := range siblings {
		own := lines(sibling.Value)
		all = append(all, own...)
		slices.SortFunc(own, bytes.Compare)
		for _, line := range old {
			if _, isKept := slices.BinarySearchFunc(own, line, bytes.Compare); !isKept {
				removed[string(line)] = true
			}
		}
	}
	slices.SortFunc(all, bytes.Compare)
	all = slices.CompactFunc(all, bytes.Equal)
	all = slices.DeleteFunc(all, func(line []byte) bool { return removed[string(line)] })
	return Merged(bytes.Join(all, []byte("\n")))
}

// An empty line is no line, so an empty value is an empty list.
func lines(value []byte) [][]byte {
	return slices.DeleteFunc(bytes.Split(value, []byte("\n")), func(line []byte) bool { return len(line) == 0 })
}
