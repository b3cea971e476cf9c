// How a bucket splits its documents, as far as that identifies the items of arrays.

package rejoin

import "encoding/json"

// layout is the decoded JSON of a resolver's extra `fields`. The zero layout is "auto".
type layout struct{ declared any }

// parseLayout takes an empty text, as from a node of 0.5.0, for "auto".
func parseLayout(text string) (parsed layout) {
	_ = json.Unmarshal([]byte(text), &parsed.declared)
	return parsed
}

func (l layout) part(name string) layout {
	parts, _ := l.declared.(map[string]any)
	return layout{parts[name]}
}

func (l layout) field(name string) layout {
	if each := l.part("each"); each.declared != nil {
		return each
	}
	if named := l.part("fields").part(name); named.declared != nil {
		return named
	}
	return l.part("others")
}

func (l layout) items() layout {
	return l.part("items")
}

func (l layout) hasParts() bool {
	_, isObject := l.declared.(map[string]any)
	return isObject
}

func (l layout) isSet() bool {
	return l.declared == "set"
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
