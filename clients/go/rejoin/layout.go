// How a bucket splits its documents, as far as that identifies the items of arrays.

package rejoin

import "encoding/json"

// layout is the decoded JSON of a resolver's extra `fields`. The zero layout is "auto".
type layout struct {
	declared any
	// The layouts of the document's movable lists, by name.
	lists map[string]any
}

func newLayout(declared any) layout {
	l := layout{declared, map[string]any{}}
	for _, place := range appendMovables(nil, declared) {
		if name, _ := place["movable"].(string); place["list"] != nil {
			l.lists[name] = place["list"]
		}
	}
	return l
}

// parseLayout takes an empty text, as from a node of 0.5.0, for "auto".
func parseLayout(text string) layout {
	var declared any
	_ = json.Unmarshal([]byte(text), &declared)
	return newLayout(declared)
}

// appendMovables appends the places that define or use a movable list.
func appendMovables(places []map[string]any, declared any) []map[string]any {
	parts, hasParts := declared.(map[string]any)
	if !hasParts {
		return places
	}
	if parts["movable"] != nil {
		places = append(places, parts)
	}
	for _, name := range []string{"list", "items", "each", "others"} {
		places = appendMovables(places, parts[name])
	}
	fields, _ := parts["fields"].(map[string]any)
	for _, field := range fields {
		places = appendMovables(places, field)
	}
	return places
}

// movable is the name that this list shares with all those to which its items can move.
func (l layout) movable() (name string, isMovable bool) {
	parts, _ := l.declared.(map[string]any)
	name, isMovable = parts["movable"].(string)
	return name, isMovable
}

// hasMovable says that there is a movable list here or further in.
func (l layout) hasMovable() bool {
	return len(l.lists) > 0 && appendMovables(nil, l.declared) != nil
}

func (l layout) resolved() any {
	if name, isMovable := l.movable(); isMovable {
		return l.lists[name]
	}
	return l.declared
}

func (l layout) part(name string) layout {
	parts, _ := l.resolved().(map[string]any)
	return layout{parts[name], l.lists}
}

func (l layout) field(name string) layout {
	if each := l.part("each"); each.declared != nil {
		return each
	}
	if fields, _ := l.part("fields").declared.(map[string]any); fields[name] != nil {
		return layout{fields[name], l.lists}
	}
	return l.part("others")
}

func (l layout) items() layout {
	return l.part("items")
}

func (l layout) hasParts() bool {
	_, isObject := l.resolved().(map[string]any)
	return isObject
}

func (l layout) isSet() bool {
	return l.resolved() == "set"
}

// isList says that the node merges an array here member by member.
func (l layout) isList() bool {
	return l.isSet() || l.part("by").declared != nil
}

// isMap says that an object here has any keys.
func (l layout) isMap() bool {
	return l.part("each").declared != nil
}

// idOf is absent if the array has no ids, or the item lacks its own.
func (l layout) idOf(item jsonText) jsonText {
	if name, hasIDs := l.part("by").declared.(string); hasIDs {
		return item.field(name).canonical()
	}
	return absent
}
