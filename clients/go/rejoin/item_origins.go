// Tells which stored item a type has read as which, although it may respell, sort or filter them.
//
// Items are recognised by their leaves: the scalars in them, each with its path. Only leaves that both arrays have count,
// so a field that the type drops, adds or rewrites is ignored.
//
// Invariant: an origin is given only if nothing suggests another. The work is linear in the size of the arrays.

package rejoin

import (
	"hash/maphash"
	"slices"
	"strconv"
	"strings"
	"time"
)

// leaf is one form of a scalar, in hashes: that of its path and form, and that of its path and value.
type leaf struct {
	field, value uint64
	isInArray    bool
}

var leafSeed = maphash.MakeSeed()

// findOrigins returns the index of the stored item for each seen one, or unpaired. They are clear if each touched item
// has one, or was made up by the type.
func findOrigins(stored, seen []jsonText, isTouched []bool, l layout) (origins []int, isClear bool) {
	inPlace := make([]int, len(seen))
	isInPlace := len(stored) == len(seen)
	for index := range seen {
		inPlace[index] = index
		isInPlace = isInPlace && (!isTouched[index] || agrees(stored[index], seen[index]))
	}
	if isInPlace {
		return inPlace, true
	}
	storedKeys, seenKeys := recognitionKeys(stored, seen, l)
	storedGroups, seenGroups := groupsOf(storedKeys), groupsOf(seenKeys)
	isInPlace = len(stored) == len(seen) && !hasSortedNumbers(stored, seen)
	for index, key := range seenKeys {
		isInPlace = isInPlace && (storedKeys[index] == key || storedGroups[key] == nil)
	}
	if isInPlace {
		return inPlace, true
	}
	origins = slices.Repeat([]int{unpaired}, len(seen))
	found := 0
	for key, group := range seenGroups {
		differs := func(index int) bool { return seen[index] != seen[group[0]] }
		if len(storedGroups[key]) == len(group) && !slices.ContainsFunc(group, differs) {
			for position, index := range group {
				origins[index] = storedGroups[key][position]
			}
			found += len(group)
		}
	}
	for index, origin := range origins {
		if origin == unpaired && isTouched[index] && found < len(stored) {
			return origins, false
		}
	}
	return origins, true
}

// agrees says that the two have the same value wherever both have one.
func agrees(stored, seen jsonText) bool {
	switch {
	case stored == seen:
		return true
	case stored.isObject() && seen.isObject():
		values, isShared := valuesByName(stored.members()), false
		for _, member := range seen.members() {
			if value := values[member.name]; value != absent {
				if isShared = true; !agrees(value, member.value) {
					return false
				}
			}
		}
		return isShared
	case stored.isArray() && seen.isArray():
		return slices.EqualFunc(stored.items(), seen.items(), agrees)
	}
	return !stored.isContainer() && !seen.isContainer() && formsOf(stored)[0] == formsOf(seen)[0]
}

// formsOf returns what a scalar means, and then what may be left of it after rounding. Unused forms are empty.
func formsOf(scalar jsonText) (forms [3]string) {
	forms[0] = string(scalar)
	switch {
	case scalar.isString():
		forms[0] = `"` + scalar.unquoted()
		if text := forms[0][1:]; len(text) > len(time.DateTime) && text[len(time.DateOnly)] == 'T' {
			if instant, err := time.Parse(time.RFC3339, text); err == nil {
				forms[0], forms[1] = instant.UTC().Format(time.RFC3339Nano), "s"+strconv.FormatInt(instant.Unix(), 10)
			}
		}
	case scalar.isNumber():
		number, _ := strconv.ParseFloat(string(scalar), 64) // Out of range, it is infinite.
		if strings.ContainsAny(string(scalar), ".eE") {
			forms[0] = strconv.FormatFloat(number, 'f', -1, 64)
		}
		forms[1], forms[2] = strconv.FormatFloat(number, 'b', -1, 64), "f"+strconv.FormatFloat(number, 'b', -1, 32)
	}
	return forms
}

// recognitionKeys returns a number for each item, which is the same for items with the same shared leaves. If some
// fields tell all seen items apart, as an id does, only those count.
func recognitionKeys(stored, seen []jsonText, l layout) (storedKeys, seenKeys []uint64) {
	hasIDs := !slices.ContainsFunc(seen, func(item jsonText) bool { return l.idOf(item) == absent })
	var leaves [2][][]leaf
	counts := map[leaf][2]int{}
	for side, items := range [][]jsonText{stored, seen} {
		for _, item := range items {
			if hasIDs {
				item = l.idOf(item)
			}
			found := appendLeaves(nil, item, "", false)
			leaves[side] = append(leaves[side], found)
			for _, each := range found {
				count := counts[each]
				count[side]++
				counts[each] = count
			}
		}
	}
	uniqueByField, hasIDField := map[uint64]int{}, false
	for each, count := range counts {
		if count == [2]int{1, 1} && !each.isInArray {
			uniqueByField[each.field]++
			hasIDField = hasIDField || uniqueByField[each.field] == len(seen)
		}
	}
	keys := [2][]uint64{make([]uint64, len(stored)), make([]uint64, len(seen))}
	for side := range leaves {
		for index, found := range leaves[side] {
			for _, each := range found {
				// A leaf that the type has put into further items identifies none.
				count := counts[each]
				if 0 < count[1] && count[1] <= count[0] && (!hasIDField || uniqueByField[each.field] == len(seen)) {
					keys[side][index] += each.value
				}
			}
		}
	}
	return keys[0], keys[1]
}

// appendLeaves skips the zero values of fields, which types add and omit freely.
func appendLeaves(leaves []leaf, value jsonText, path string, isInArray bool) []leaf {
	switch {
	case value.isObject():
		for _, member := range value.members() {
			if !slices.Contains([]jsonText{null, "false", "0", `""`}, member.value) {
				leaves = appendLeaves(leaves, member.value, path+"."+strings.ToLower(member.name), isInArray)
			}
		}
	case value.isArray():
		for _, item := range value.items() {
			leaves = appendLeaves(leaves, item, path+"[]", true)
		}
	default:
		for index, form := range formsOf(value) {
			if form != "" {
				leaves = append(leaves, leaf{maphash.String(leafSeed, path) + uint64(index), maphash.String(leafSeed, path+"="+form), isInArray})
			}
		}
	}
	return leaves
}

func groupsOf(keys []uint64) map[uint64][]int {
	groups := make(map[uint64][]int, len(keys))
	for index, key := range keys {
		groups[key] = append(groups[key], index)
	}
	return groups
}

// hasSortedNumbers notices a reordering of numbers that are rounded beyond recognition: rounding keeps their order.
func hasSortedNumbers(stored, seen []jsonText) bool {
	step := func(items []jsonText, index int) float64 {
		earlier, _ := strconv.ParseFloat(string(items[index-1]), 64)
		later, _ := strconv.ParseFloat(string(items[index]), 64)
		return later - earlier
	}
	for index := 1; index < len(seen); index++ {
		if seen[index-1].isNumber() && seen[index].isNumber() && step(stored, index)*step(seen, index) < 0 {
			return true
		}
	}
	return false
}
