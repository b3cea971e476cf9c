// Finds what an application's type has filled into the objects that a save adds, so that it beats no other writer's value.
//
// A value is a default if the type reads it back when its field is left out. That is tried on an outline of the document,
// which has all that the save adds and little else.
//
// A list or a map that differs from its default is named with that default.
//
// Invariant: the type reads at most trialBytesMax for one save.

package rejoin

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
)

const (
	trialBytesMax = 128 * 1024
	// An outline shortens only longer parts.
	shortBytes = 1024
	// An object with more fields is taken for a map, none of whose members is required.
	recordFieldsMax = 32
)

type outlinePlace struct {
	// In the outline.
	path treePath
	// The names and ids that lead to it in the document.
	steps  []jsonText
	layout layout
}

// candidates has, by the name of each field that may have a default, the objects that have it.
type candidates map[string][]outlinePlace

// findDefaults returns the "defaults" of a save, which are absent if it has none.
func findDefaults[T any](from, to jsonText, l layout) jsonText {
	if len(to) > len(from)+trialBytesMax {
		return absent
	}
	found := candidates{}
	outline := []byte(found.outline(from, to, outlinePlace{layout: l}))
	trials := trialBytesMax / len(outline)
	if len(found) == 0 || trials < 2 {
		return absent
	}
	saved, read, entries := treeOf(jsonText(outline)), shownAs[T](outline), map[jsonText]bool{}
	for _, name := range slices.Sorted(maps.Keys(found))[:min(len(found), trials-1)] {
		without := treeOf(jsonText(outline))
		for _, owner := range found[name] {
			fields, _ := owner.path.in(without)
			if fields, isObject := fields.(map[string]any); isObject {
				delete(fields, name)
			}
		}
		text, _ := json.Marshal(without) // It was decoded from JSON.
		result := trial{saved, read, shownAs[T](text)}
		for _, owner := range found[name] {
			result.noteDefaults(owner.field(name), entries)
		}
	}
	if len(entries) == 0 {
		return absent
	}
	return arrayOf(slices.Sorted(maps.Keys(entries)))
}

// trial has an outline as it is saved, as the type reads it, and as the type reads it without a field.
type trial struct{ saved, read, without any }

func (t trial) noteDefaults(at outlinePlace, entries map[jsonText]bool) {
	saved, _ := at.path.in(t.saved)
	read, isRead := at.path.in(t.read)
	supplied, isSupplied := at.path.in(t.without)
	if !isSupplied {
		return
	}
	if isRead && reflect.DeepEqual(read, supplied) {
		entries[arrayOf(at.steps)] = true
	} else if start := defaultMembers(supplied, saved, read, at.layout); start != nil {
		text, _ := json.Marshal(start) // It was decoded from JSON.
		entries[`{"path":`+arrayOf(at.steps)+`,"default":`+jsonText(text)+`}`] = true
	} else if fields, isObject := read.(map[string]any); isObject {
		for name := range fields {
			t.noteDefaults(at.field(name), entries)
		}
	}
}

// defaultMembers is the list or the map that the type has supplied, or nil if that is empty or something else. A member
// that is not saved but still read was not removed.
func defaultMembers(supplied, saved, read any, l layout) any {
	if items, _ := supplied.([]any); len(items) > 0 && l.isList() {
		if _, isList := saved.([]any); isList {
			return items
		}
	}
	members, _ := supplied.(map[string]any)
	savedMembers, isObject := saved.(map[string]any)
	readMembers, _ := read.(map[string]any)
	members = maps.Clone(members)
	for name := range readMembers {
		if _, isSaved := savedMembers[name]; !isSaved {
			delete(members, name)
		}
	}
	if len(members) == 0 || !isObject || !l.isMap() {
		return nil
	}
	return members
}

func (c candidates) outline(from, to jsonText, at outlinePlace) jsonText {
	switch {
	case from != to && to.isObject():
		return c.outlineMembers(from, to, at)
	case from != to && to.isArray() && at.layout.isList() && !at.layout.isSet():
		return c.outlineItems(from, to, at)
	case from == absent:
		return to
	}
	return shortened(to)
}

func (c candidates) outlineMembers(from, to jsonText, at outlinePlace) jsonText {
	old, members := valuesByName(from.members()), to.members()
	for index, member := range members {
		before := old[member.name]
		if before == member.value && len(members) > recordFieldsMax {
			members[index].value = absent
			continue
		}
		if before == absent || member.value.isObject() && !before.isObject() {
			c[member.name] = append(c[member.name], at)
		}
		members[index].value = c.outline(before, member.value, at.field(member.name))
	}
	return objectOf(members)
}

func (c candidates) outlineItems(from, to jsonText, at outlinePlace) jsonText {
	old := map[jsonText]bool{}
	for _, item := range from.items() {
		old[item] = true
	}
	items := slices.DeleteFunc(to.items(), func(item jsonText) bool {
		defer delete(old, item)
		return old[item]
	})
	if len(items) == 0 {
		return shortened(to)
	}
	changed := map[jsonText]jsonText{}
	for item := range old {
		changed[at.layout.idOf(item)] = item
	}
	for index, item := range items {
		id := at.layout.idOf(item)
		items[index] = c.outline(changed[id], item, at.within(index, id, at.layout.items()))
	}
	return arrayOf(items)
}

func (p outlinePlace) field(name string) outlinePlace {
	label, _ := json.Marshal(name) // A string always has an encoding.
	return p.within(name, jsonText(label), p.layout.field(name))
}

func (p outlinePlace) within(step any, text jsonText, inner layout) outlinePlace {
	return outlinePlace{p.path.with(step), append(slices.Clip(p.steps), text), inner}
}

// shortened is a value that the type is likely to take in place of this one. An array keeps one item, in case it must
// not be empty.
func shortened(value jsonText) jsonText {
	switch {
	case len(value) <= shortBytes || value.isNumber():
		return value
	case value.isArray():
		first, _ := value[1:].next()
		return "[" + shortened(first) + "]"
	case value.isString():
		return `""`
	}
	members := value.members()
	if len(members) > recordFieldsMax {
		return "{}"
	}
	for index, member := range members {
		members[index].value = shortened(member.value)
	}
	return objectOf(members)
}
