// Finds what an application's type has filled into the objects that a save adds, so that it beats no other writer's value.
//
// A value is a default if the type reads it back when its field is left out. That is tried on an outline of the document,
// which has all that the save adds and little else.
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
	steps []jsonText
}

// candidates has, by the name of each field that may have a default, the objects that have it.
type candidates map[string][]outlinePlace

// findDefaults returns the "defaults" of a save, which are absent if it has none.
func findDefaults[T any](from, to jsonText, l layout) jsonText {
	if len(to) > len(from)+trialBytesMax {
		return absent
	}
	found := candidates{}
	outline := []byte(found.outline(from, to, l, outlinePlace{}))
	trials := trialBytesMax / len(outline)
	if len(found) == 0 || trials < 2 {
		return absent
	}
	whole, paths := shownAs[T](outline), map[jsonText]bool{}
	for _, name := range slices.Sorted(maps.Keys(found))[:min(len(found), trials-1)] {
		trial := treeOf(jsonText(outline))
		for _, owner := range found[name] {
			fields, _ := owner.path.in(trial)
			if fields, isObject := fields.(map[string]any); isObject {
				delete(fields, name)
			}
		}
		text, _ := json.Marshal(trial) // It was decoded from JSON.
		shown := shownAs[T](text)
		for _, owner := range found[name] {
			noteEqual(whole, shown, owner.field(name), paths)
		}
	}
	if len(paths) == 0 {
		return absent
	}
	return arrayOf(slices.Sorted(maps.Keys(paths)))
}

func noteEqual(whole, shown any, at outlinePlace, paths map[jsonText]bool) {
	one, isInWhole := at.path.in(whole)
	other, isShown := at.path.in(shown)
	if !isInWhole || !isShown {
		return
	}
	if reflect.DeepEqual(one, other) {
		paths[arrayOf(at.steps)] = true
	} else if fields, isObject := one.(map[string]any); isObject {
		for name := range fields {
			noteEqual(whole, shown, at.field(name), paths)
		}
	}
}

func (c candidates) outline(from, to jsonText, l layout, at outlinePlace) jsonText {
	switch {
	case from != to && to.isObject():
		return c.outlineMembers(from, to, l, at)
	case from != to && to.isArray() && l.isList() && !l.isSet():
		return c.outlineItems(from, to, l, at)
	case from == absent:
		return to
	}
	return shortened(to)
}

func (c candidates) outlineMembers(from, to jsonText, l layout, at outlinePlace) jsonText {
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
		members[index].value = c.outline(before, member.value, l.field(member.name), at.field(member.name))
	}
	return objectOf(members)
}

func (c candidates) outlineItems(from, to jsonText, l layout, at outlinePlace) jsonText {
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
		changed[l.idOf(item)] = item
	}
	for index, item := range items {
		id := l.idOf(item)
		items[index] = c.outline(changed[id], item, l.items(), at.within(index, id))
	}
	return arrayOf(items)
}

func (p outlinePlace) field(name string) outlinePlace {
	label, _ := json.Marshal(name) // A string always has an encoding.
	return p.within(name, jsonText(label))
}

func (p outlinePlace) within(step any, text jsonText) outlinePlace {
	return outlinePlace{p.path.with(step), append(slices.Clip(p.steps), text)}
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
