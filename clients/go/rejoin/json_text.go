// Splits JSON into its members and items without decoding them.
//
// encoding/json would validate and copy the whole text again at each depth. Here a part costs one scan and no copy.
//
// Invariant: a jsonText is valid JSON without surrounding space, or absent.

package rejoin

import (
	"encoding/json"
	"slices"
	"strings"
)

type jsonText string

const (
	absent jsonText = ""
	null   jsonText = "null"
)

type jsonMember struct {
	name string
	// The name as it is written, with its quotes.
	label, value jsonText
}

func textOf(valid []byte) jsonText {
	return jsonText(strings.TrimSpace(string(valid)))
}

func (t jsonText) isObject() bool { return t != absent && t[0] == '{' }
func (t jsonText) isArray() bool  { return t != absent && t[0] == '[' }
func (t jsonText) isString() bool { return t != absent && t[0] == '"' }
func (t jsonText) isNumber() bool { return t != absent && (t[0] == '-' || '0' <= t[0] && t[0] <= '9') }

func (t jsonText) isContainer() bool { return t.isObject() || t.isArray() }
func (t jsonText) isNothing() bool   { return t == absent || t == null }

// items is empty for anything but an array.
func (t jsonText) items() (items []jsonText) {
	if t.isArray() {
		for item, rest := t[1:].next(); item != absent; item, rest = rest.next() {
			items = append(items, item)
		}
	}
	return items
}

// members is empty for anything but an object.
func (t jsonText) members() (members []jsonMember) {
	if t.isObject() {
		for label, rest := t[1:].next(); label != absent; label, rest = rest.next() {
			member := jsonMember{name: label.unquoted(), label: label}
			member.value, rest = rest.next()
			members = append(members, member)
		}
	}
	return members
}

// field prefers the exact name, and otherwise ignores case, as encoding/json does.
func (t jsonText) field(name string) (value jsonText) {
	for _, member := range t.members() {
		if member.name == name {
			return member.value
		}
		if strings.EqualFold(member.name, name) {
			value = member.value
		}
	}
	return value
}

// next cuts a value from the inside of an array or object. It is absent at the closing bracket.
func (t jsonText) next() (value, rest jsonText) {
	start, depth := 0, 0
	for at := 0; ; at++ {
		switch t[at] {
		case '"':
			at += t[at:].closingQuote()
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth < 0 {
				return t[start:at], t[at:]
			}
		case ',', ':', ' ', '\t', '\r', '\n':
			if at == start {
				start++
			} else if depth == 0 {
				return t[start:at], t[at:]
			}
		}
	}
}

func (t jsonText) closingQuote() int {
	at := 1
	for ; t[at] != '"'; at++ {
		if t[at] == '\\' {
			at++
		}
	}
	return at
}

func (t jsonText) unquoted() string {
	if strings.IndexByte(string(t), '\\') < 0 {
		return string(t[1 : len(t)-1])
	}
	var text string
	_ = json.Unmarshal([]byte(t), &text) // It is a valid string.
	return text
}

// canonical is the same for texts that differ only in space, escapes and the order of members.
func (t jsonText) canonical() jsonText {
	switch {
	case t.isObject():
		members := t.members()
		for index, member := range members {
			members[index].label, members[index].value = member.label.canonical(), member.value.canonical()
		}
		slices.SortFunc(members, func(one, other jsonMember) int { return strings.Compare(one.name, other.name) })
		return objectOf(members)
	case t.isArray():
		items := t.items()
		for index, item := range items {
			items[index] = item.canonical()
		}
		return arrayOf(items)
	case t.isString():
		encoded, _ := json.Marshal(t.unquoted()) // A string always has an encoding.
		return jsonText(encoded)
	}
	return t
}

// objectOf leaves out the members that are absent.
func objectOf(members []jsonMember) jsonText {
	parts := make([]string, 0, 4*len(members)+2)
	parts = append(parts, "{")
	separator := ""
	for _, member := range members {
		if member.value != absent {
			parts, separator = append(parts, separator, string(member.label), ":", string(member.value)), ","
		}
	}
	return jsonText(strings.Join(append(parts, "}"), ""))
}

// arrayOf leaves out the items that are absent.
func arrayOf(items []jsonText) jsonText {
	parts := make([]string, 0, len(items))
	for _, item := range items {
		if item != absent {
			parts = append(parts, string(item))
		}
	}
	return jsonText("[" + strings.Join(parts, ",") + "]")
}
