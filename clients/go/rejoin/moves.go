// Finds where an item was before the application moved it to another movable list.
//
// Invariant: the document is searched at most once, and only if a movable list has gained an item with an id.

package rejoin

import "slices"

type moves struct {
	document shownPart
	layout   layout
	// Nil until the first search.
	items map[movableID]shownPart
}

// shownPart is a part of a document as it is stored, and as the type has shown it.
type shownPart struct{ stored, seen jsonText }

type movableID struct {
	list string
	id   jsonText
}

// predecessor takes an item that is new in its list. Both texts are absent if it is also new in the document.
func (m *moves) predecessor(item jsonText, list layout) shownPart {
	name, isMovable := list.movable()
	id := list.idOf(item)
	if !isMovable || id == absent {
		return shownPart{}
	}
	if m.items == nil {
		m.items = map[movableID]shownPart{}
		m.collect(m.document, m.layout)
	}
	return m.items[movableID{name, id}]
}

func (m *moves) collect(part shownPart, l layout) {
	if !l.hasMovable() || l.isSet() {
		return
	}
	if !l.isList() {
		seen := valuesByName(part.seen.members())
		for _, member := range part.stored.members() {
			inner := l.field(member.name)
			if seen[member.name] == absent && inner.hasMovable() {
				seen[member.name] = part.seen.field(member.name) // A struct may write the name in another case.
			}
			m.collect(shownPart{member.value, seen[member.name]}, inner)
		}
		return
	}
	stored, seen := part.stored.items(), part.seen.items()
	origins, _ := findOrigins(stored, seen, slices.Repeat([]bool{true}, len(seen)), l)
	for index, origin := range origins {
		if origin == unpaired {
			continue
		}
		item := shownPart{stored[origin], seen[index]}
		if name, isMovable := l.movable(); isMovable {
			m.items[movableID{name, l.idOf(item.seen)}] = item
		}
		m.collect(item, l.items())
	}
}
