// Tells which items of two versions of a list are the same item.
//
// Invariant: an item has at most one partner, and the work is linear in the size of the lists.

package rejoin

import "slices"

const unpaired = -1

type itemPairs struct {
	// For each later item, the index of the earlier one, or unpaired.
	sources []int
	// The items that may or may not be versions of each other: neither equality nor the layout decides.
	openBefore, openAfter []int
}

// pairItems pairs equal items, and then those with the same id. isEqual is a shortcut that may miss equal texts.
func pairItems[T any](before, after []T, isEqual func(T, T) bool, text func(T) jsonText, l layout) itemPairs {
	pairs := itemPairs{sources: slices.Repeat([]int{unpaired}, len(after))}
	start, endBefore, endAfter := 0, len(before), len(after)
	for ; start < min(endBefore, endAfter) && isEqual(before[start], after[start]); start++ {
		pairs.sources[start] = start
	}
	for ; start < min(endBefore, endAfter) && isEqual(before[endBefore-1], after[endAfter-1]); endBefore, endAfter = endBefore-1, endAfter-1 {
		pairs.sources[endAfter-1] = endBefore - 1
	}
	textsBefore, textsAfter := make([]jsonText, endBefore), make([]jsonText, endAfter)
	for index := start; index < max(endBefore, endAfter); index++ {
		if endBefore == endAfter && isEqual(before[index], after[index]) {
			pairs.sources[index] = index
			continue
		}
		if index < endBefore {
			pairs.openBefore, textsBefore[index] = append(pairs.openBefore, index), text(before[index])
		}
		if index < endAfter {
			pairs.openAfter, textsAfter[index] = append(pairs.openAfter, index), text(after[index])
		}
	}
	pairs.pairByKey(textsBefore, textsAfter)
	if l.isSet() || pairs.pairByID(textsBefore, textsAfter, l) {
		pairs.openBefore, pairs.openAfter = nil, nil
	}
	return pairs
}

// pairByID does nothing unless each earlier item has an id of its own: a type may drop or round it.
func (p *itemPairs) pairByID(before, after []jsonText, l layout) bool {
	idsBefore, idsAfter, isTaken := make([]jsonText, len(before)), make([]jsonText, len(after)), map[jsonText]bool{}
	for _, index := range p.openBefore {
		id := l.idOf(before[index])
		if id == absent || isTaken[id] {
			return false
		}
		idsBefore[index], isTaken[id] = id, true
	}
	for _, index := range p.openAfter {
		idsAfter[index] = l.idOf(after[index])
	}
	p.pairByKey(idsBefore, idsAfter)
	return true
}

// pairByKey pairs the open items that have the same key, in order.
func (p *itemPairs) pairByKey(keysBefore, keysAfter []jsonText) {
	waiting, isPaired := make(map[jsonText][]int, len(p.openBefore)), make([]bool, len(keysBefore))
	for _, index := range p.openBefore {
		waiting[keysBefore[index]] = append(waiting[keysBefore[index]], index)
	}
	for _, index := range p.openAfter {
		if sources := waiting[keysAfter[index]]; len(sources) > 0 {
			p.sources[index], isPaired[sources[0]], waiting[keysAfter[index]] = sources[0], true, sources[1:]
		}
	}
	p.closePaired(isPaired)
}

func (p *itemPairs) closePaired(isPaired []bool) {
	p.openBefore = slices.DeleteFunc(p.openBefore, func(index int) bool { return isPaired[index] })
	p.openAfter = slices.DeleteFunc(p.openAfter, func(index int) bool { return p.sources[index] != unpaired })
}

// pairByUniqueField pairs the open objects that share a field's value with each other and with no third one.
func (p *itemPairs) pairByUniqueField(before, after []jsonText) {
	earlierOwners, votes := fieldOwners(before, p.openBefore), map[int]int{}
	for field, index := range fieldOwners(after, p.openAfter) {
		if source, has := earlierOwners[field]; has && source != unpaired && index != unpaired {
			if other, hasVote := votes[index]; hasVote && other != source {
				source = unpaired
			}
			votes[index] = source
		}
	}
	isPaired := make([]bool, len(before))
	for _, index := range p.openAfter {
		if source, has := votes[index]; has && source != unpaired && !isPaired[source] {
			p.sources[index], isPaired[source] = source, true
		}
	}
	p.closePaired(isPaired)
}

// isSameItem says that two objects have the same "id", or that the later has all the values of the earlier but its flags.
func isSameItem(before, after jsonText) bool {
	if id := before.field("id"); !id.isNothing() {
		return id == after.field("id")
	}
	values := valuesByName(after.members())
	return !slices.ContainsFunc(before.members(), func(member jsonMember) bool {
		return member.value != "true" && member.value != "false" && member.value != values[member.name]
	})
}

// fieldOwners gives for each name and value the one item that has it, or unpaired if several do.
func fieldOwners(items []jsonText, indices []int) map[jsonMember]int {
	owners := map[jsonMember]int{}
	for _, index := range indices {
		if !items[index].isObject() {
			continue
		}
		for _, member := range items[index].members() {
			if _, isTaken := owners[member]; isTaken {
				owners[member] = unpaired
			} else {
				owners[member] = index
			}
		}
	}
	return owners
}

func (p *itemPairs) pairByPosition() {
	for position := range min(len(p.openBefore), len(p.openAfter)) {
		p.sources[p.openAfter[position]] = p.openBefore[position]
	}
	p.openBefore, p.openAfter = nil, nil
}
