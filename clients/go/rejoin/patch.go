// Carries an application's changes over to the stored document.
//
// A type changes a document just by reading and writing it: it drops fields, adds defaults, respells times and rounds
// numbers. So three texts take part: stored, seen (stored after decoding and encoding) and edited (seen with the changes).
//
// Invariant: wherever edited equals seen, the result has what is stored.

package rejoin

import (
	"fmt"
	"slices"
	"strings"
)

// patch fails with UNCLEAR_EDIT.
func (d *doubts) patch(stored, seen, edited jsonText, l layout, path treePath) (jsonText, error) {
	if edited == null && seen.isArray() && l.isList() {
		edited = "[]" // A nil slice has lost its members, and is still a list.
	}
	if edited == null && seen.isObject() && stored.isObject() && isMapAt(d.root, path) {
		edited = "{}" // So has a nil map. A null would also remove the members that other writers add.
	}
	switch {
	case seen == edited:
		return stored, nil
	// The type may leave out an object that it finds empty, although other writers have, or will have, members in it.
	case edited == absent && seen.isObject() && stored.isObject() && d.mayGuess(path):
		return d.patchObject(stored, seen, "{}", l, path)
	// The type has filled the object in, and may or may not fill in the members that are left out.
	case edited.isObject() && seen.isObject() && stored.isNothing() && d.mayGuess(path),
		edited.isObject() && (seen.isObject() || seen.isNothing()) && stored.isObject():
		return d.patchObject(stored, seen, edited, l, path)
	case stored == seen && !l.hasParts():
		return edited, nil
	case edited.isArray() && (seen.isArray() || seen.isNothing()) && stored.isArray():
		return d.patchArray(stored.items(), seen.items(), edited.items(), l, path)
	// Items may have moved into a part that is new.
	case edited.isObject() && l.hasMovable():
		return d.patchObject("{}", "{}", edited, l, path)
	case edited.isArray() && l.hasMovable():
		return d.patchArray(nil, nil, edited.items(), l, path)
	}
	return edited, nil
}

func (d *doubts) patchObject(stored, seen, edited jsonText, l layout, path treePath) (jsonText, error) {
	members, before, after := stored.members(), seen.members(), edited.members()
	seenValues, editedValues := valuesByName(before), valuesByName(after)
	exact, folded, unseen := make(map[string]int, len(members)), map[string]int{}, map[jsonText]int{}
	for index, member := range members {
		exact[member.name] = index
		// A struct reads such a member into the field whose name differs only in case.
		if seenValues[member.name] == absent && editedValues[member.name] == absent {
			folded[strings.ToLower(member.name)], unseen[member.value] = index, index
		}
	}
	for _, member := range before {
		if editedValues[member.name] == absent {
			after = append(after, jsonMember{member.name, member.label, absent})
		}
	}
	for _, member := range after {
		if member.value == seenValues[member.name] {
			continue
		}
		index, isStored := exact[member.name]
		if !isStored {
			index, isStored = folded[strings.ToLower(member.name)]
		}
		// A map may respell its keys, and a removal of one that is not stored may have no effect.
		if was := seenValues[member.name]; !isStored && was != absent {
			twin, hasTwin := unseen[was]
			if (hasTwin || member.value == absent) && d.mayGuess(path.with(member.name)) && hasTwin {
				index, isStored = twin, true
				delete(unseen, was)
			}
		}
		if !isStored {
			index, members = len(members), append(members, jsonMember{member.name, member.label, absent})
		}
		target := &members[index]
		var err error
		target.value, err = d.patch(target.value, seenValues[member.name], member.value, l.field(target.name), path.with(member.name))
		if err != nil {
			return absent, err
		}
	}
	if patched := objectOf(members); patched != "{}" || stored.isObject() {
		return patched, nil
	}
	return stored, nil
}

func valuesByName(members []jsonMember) map[string]jsonText {
	values := make(map[string]jsonText, len(members))
	for _, member := range members {
		values[member.name] = member.value
	}
	return values
}

func (d *doubts) patchArray(stored, seen, edited []jsonText, l layout, path treePath) (jsonText, error) {
	pairs := pairItems(seen, edited, func(one, other jsonText) bool { return one == other }, func(item jsonText) jsonText { return item }, l)
	guessed, isAligned := slices.Clone(pairs.openAfter), slices.Equal(pairs.openBefore, pairs.openAfter)
	pairs.pairByUniqueField(seen, edited)
	guessed = slices.DeleteFunc(guessed, func(index int) bool { return pairs.sources[index] == unpaired })
	isInPlace := isAligned && !slices.ContainsFunc(guessed, func(index int) bool { return pairs.sources[index] != index })
	if slices.Equal(pairs.openBefore, pairs.openAfter) {
		pairs.pairByPosition()
	}
	// The seen items that were removed or changed, or all of them if the order has changed.
	isTouched := slices.Repeat([]bool{true}, len(seen))
	isInOrder := slices.IsSorted(slices.DeleteFunc(slices.Clone(pairs.sources), func(source int) bool { return source == unpaired }))
	for index, source := range pairs.sources {
		if source != unpaired && isInOrder && seen[source] == edited[index] {
			isTouched[source] = false
		}
	}
	origins, isClear := findOrigins(stored, seen, isTouched, l)
	// An item that may have become one of the new ones must have nothing that only its stored form has.
	mayBeChanged := slices.ContainsFunc(pairs.openAfter, func(index int) bool { return edited[index].isContainer() })
	isAltered := func(index int) bool {
		return origins[index] != unpaired && seen[index].isContainer() && stored[origins[index]].canonical() != seen[index].canonical()
	}
	// A new user may have the role of a removed one, and must not get what the type lacks of that one.
	mayInherit := func(index int) bool {
		source := pairs.sources[index]
		return origins[source] != unpaired && hasHiddenPart(stored[origins[source]], seen[source]) && !isSameItem(seen[source], edited[index])
	}
	isClear = isClear && (isInPlace || !slices.ContainsFunc(guessed, mayInherit))
	if !isClear || removesTwin(stored, seen, pairs.sources, origins) || mayBeChanged && slices.ContainsFunc(pairs.openBefore, isAltered) {
		return absent, refused("UNCLEAR_EDIT", fmt.Sprintf(
			"it is unclear which stored items of %s were changed; save one change at a time, or declare the array with byId", path))
	}
	items, places := make([]jsonText, len(edited)), make([]int, len(edited))
	hasMovable := l.hasMovable()
	for index, source := range pairs.sources {
		items[index], places[index] = edited[index], unpaired
		switch {
		case source == unpaired && hasMovable:
			var err error
			was := d.moves.predecessor(edited[index], l)
			items[index], err = d.patch(was.stored, was.seen, edited[index], l.items(), path.with(index))
			if err != nil {
				return absent, err
			}
		case source == unpaired:
		case origins[source] != unpaired && seen[source] == edited[index]:
			items[index], places[index] = stored[origins[source]], origins[source]
		case origins[source] != unpaired:
			var err error
			places[index] = origins[source]
			items[index], err = d.patch(stored[places[index]], seen[source], edited[index], l.items(), path.with(index))
			if err != nil {
				return absent, err
			}
		case seen[source] == edited[index]:
			items[index] = absent // The type has made it up, or it stays among the items that were not seen.
		}
	}
	unseen := slices.Clone(stored)
	for _, origin := range origins {
		if origin != unpaired {
			unseen[origin] = absent
		}
	}
	return arrange(unseen, items, places, isInOrder), nil
}

// hasHiddenPart says that the type has left out a member or an item, at any depth.
func hasHiddenPart(stored, seen jsonText) bool {
	if stored.isArray() {
		return !slices.EqualFunc(stored.items(), seen.items(), func(one, other jsonText) bool { return !hasHiddenPart(one, other) })
	}
	shown := valuesByName(seen.members())
	return slices.ContainsFunc(stored.members(), func(member jsonMember) bool {
		return shown[member.name] == absent || hasHiddenPart(member.value, shown[member.name])
	})
}

// removesTwin says that a removed item looks like a kept one to the type, although they are stored differently.
func removesTwin(stored, seen []jsonText, sources, origins []int) bool {
	isKept, removed := make([]bool, len(seen)), map[jsonText]jsonText{}
	for _, source := range sources {
		if source != unpaired {
			isKept[source] = true
		}
	}
	for index, origin := range origins {
		if !isKept[index] && origin != unpaired {
			removed[seen[index]] = stored[origin].canonical()
		}
	}
	for index, origin := range origins {
		if twin, has := removed[seen[index]]; has && isKept[index] && origin != unpaired && twin != stored[origin].canonical() {
			return true
		}
	}
	return false
}

// arrange puts items among the unseen ones. An item without a place follows its predecessor, or comes last if it was
// appended. Unless the application has kept the order, its items take their places in its own order.
func arrange(unseen, items []jsonText, places []int, isInOrder bool) jsonText {
	taken := slices.DeleteFunc(slices.Clone(places), func(place int) bool { return place == unpaired })
	if !isInOrder {
		slices.Sort(taken)
	}
	// Place n is run n+1, so that there is a run before the first place and one after the last.
	runs, run := make([][]jsonText, len(unseen)+2), 0
	for place := range unseen {
		runs[place+1] = unseen[place : place+1 : place+1]
	}
	for index, item := range items {
		switch {
		case places[index] != unpaired:
			run, taken = taken[0]+1, taken[1:]
			runs[run][0] = item
		case len(taken) == 0:
			runs[len(runs)-1] = append(runs[len(runs)-1], item)
		default:
			runs[run] = append(runs[run], item)
		}
	}
	return arrayOf(slices.Concat(runs...))
}
