// Gives a document's Value new content without replacing its maps, pointers and slices, which a program may have kept.
//
// A slice whose length changes cannot stay, and a copy of a struct is out of reach. The traces record those.
//
// Invariant: afterwards the value has the new content, also where the program has put one map in two places.

package rejoin

import (
	"bytes"
	"reflect"
	"slices"
	"unsafe"
)

// A new slice has this much room to spare, so that appending to it keeps the address by which it is known as current.
const spareItems = 8

type merger struct {
	// The maps, pointers and slices that have their content. Another reference to one of them is replaced.
	isFilled map[unsafe.Pointer]bool
	tracer   *tracer
}

func mergeInPlace[T any](value *T, fresh T, l layout, t *tracer) {
	m := merger{map[unsafe.Pointer]bool{}, t}
	target := reflect.ValueOf(value).Elem()
	m.merge(target, reflect.ValueOf(&fresh).Elem(), place{holder: target, name: "Value"}, l)
}

// merge needs a target that can be set. It is what the place holds, or a copy that the caller puts there.
func (m merger) merge(target, fresh reflect.Value, at place, l layout) {
	switch kind := target.Kind(); {
	case kind == reflect.Interface && isReference(target.Elem()) && !fresh.IsNil() && target.Elem().Type() == fresh.Elem().Type():
		held := shallowCopy(target.Elem())
		m.merge(held, fresh.Elem(), at, l)
		target.Set(held)
	// An optional scalar may point to a variable of the program, such as a shared true, so it is never written to.
	case kind == reflect.Pointer && !fresh.IsNil() && !target.IsNil() && !isReference(target.Elem()) && !isStruct(target.Elem()):
		if !isSame(target.Elem(), fresh.Elem()) {
			target.Set(fresh)
		}
	case kind == reflect.Pointer && !fresh.IsNil() && m.claim(target):
		m.merge(target.Elem(), fresh.Elem(), place{holder: target.Elem(), name: at.name}, l)
	case kind == reflect.Map && m.claim(target):
		m.mergeMap(target, fresh, l)
	case kind == reflect.Slice && target.Type().Elem().Kind() == reflect.Uint8:
		if !bytes.Equal(target.Bytes(), fresh.Bytes()) {
			target.Set(fresh)
		}
	case kind == reflect.Slice:
		m.mergeSlice(target, fresh, at, l)
	case kind == reflect.Array:
		for index := range target.Len() {
			m.merge(target.Index(index), fresh.Index(index), at.item(target.Index(index)), l.items())
		}
	case isStruct(target):
		m.mergeStruct(target, fresh, at, l)
	case kind == reflect.String && target.Equal(fresh): // Copies of its struct are recognised by its address.
	default:
		target.Set(fresh)
	}
}

// claim reports whether a reference leads to something that no other has led to.
func (m merger) claim(reference reflect.Value) bool {
	if reference.IsNil() || m.isFilled[reference.UnsafePointer()] {
		return false
	}
	m.isFilled[reference.UnsafePointer()] = true
	return true
}

func (m merger) mergeMap(target, fresh reflect.Value, l layout) {
	if untyped, isUntyped := target.Interface().(object); isUntyped {
		m.mergeObject(untyped, fresh.Interface().(object), l)
		return
	}
	for _, key := range target.MapKeys() {
		if !fresh.MapIndex(key).IsValid() {
			target.SetMapIndex(key, reflect.Value{})
		}
	}
	for entries := fresh.MapRange(); entries.Next(); {
		m.mergeEntry(target, entries.Key(), entries.Value(), l)
	}
}

// mergeObject is mergeMap without the cost of reflection for each scalar.
func (m merger) mergeObject(target, fresh object, l layout) {
	for name, value := range fresh {
		switch value.(type) {
		case object, []any:
			m.mergeEntry(reflect.ValueOf(target), reflect.ValueOf(name), reflect.ValueOf([]any{value}).Index(0), l)
		default:
			target[name] = value
		}
	}
	if len(target) > len(fresh) {
		for name := range target {
			if _, isKept := fresh[name]; !isKept {
				delete(target, name)
			}
		}
	}
}

func (m merger) mergeEntry(target, key, fresh reflect.Value, l layout) {
	if old := target.MapIndex(key); old.IsValid() {
		held := shallowCopy(old)
		m.merge(held, fresh, place{holder: reflect.ValueOf(target.Interface()), key: key, name: key.String()}, l.field(key.String()))
		fresh = held
	}
	target.SetMapIndex(key, fresh)
}

func (m merger) mergeStruct(target, fresh reflect.Value, at place, l layout) {
	shape, before := shapeOf(target.Type()), shallowCopy(target)
	if shape.isCustom {
		target.Set(fresh) // For its unexported fields.
	}
	for _, field := range shape.fields {
		held := target.FieldByIndex(field.Index)
		held.Set(before.FieldByIndex(field.Index))
		m.merge(held, fresh.FieldByIndex(field.Index), place{holder: held, name: field.Name, isInItem: at.isInItem}, l.field(jsonName(field)))
	}
	m.tracer.onStruct(at, before, target)
}

func (m merger) mergeSlice(target, fresh reflect.Value, at place, l layout) {
	before := shallowCopy(target)
	if before.Len() > 0 && !m.claim(before) {
		target.Set(fresh)
		return
	}
	pairs := pairItems(itemsOf(before), itemsOf(fresh), isDeepEqual, encodedItem, l)
	detached := m.pairChanged(&pairs, before, fresh)
	earlier, staysInPlace := before, before.Len() == fresh.Len() && len(detached) == 0
	for index, source := range pairs.sources {
		// A pointer to a struct in the slice must not come to mean another item.
		staysInPlace = staysInPlace && (source == index || target.Type().Elem().Kind() != reflect.Struct)
	}
	switch {
	case staysInPlace && fresh.Len() > 0:
		earlier = cloneSlice(before)
	case staysInPlace || fresh.IsNil():
		target.Set(fresh)
	default:
		target.Set(reflect.MakeSlice(target.Type(), fresh.Len(), fresh.Len()+spareItems))
	}
	for index, source := range pairs.sources {
		if item := target.Index(index); source == unpaired {
			item.Set(fresh.Index(index))
		} else {
			item.Set(earlier.Index(source))
			m.merge(item, fresh.Index(index), at.item(item), l.items())
		}
	}
	m.tracer.onSlice(at, before, target, detached)
}

// pairChanged pairs the open items by position, unless an object there may be another writer's new one. It returns the
// earlier items that it has left out, although they may only have been changed.
func (m merger) pairChanged(pairs *itemPairs, before, fresh reflect.Value) (detached []reflect.Value) {
	if len(pairs.openAfter) == 0 {
		return nil
	}
	for rank, source := range pairs.openBefore {
		item := before.Index(source)
		old := encodedItem(item)
		// A merge that discards the program's changes brings in no other writer's item.
		isInDoubt := old.isObject() && !m.tracer.discards
		if rank < len(pairs.openAfter) && (!isInDoubt || isSameItem(old, encodedItem(fresh.Index(pairs.openAfter[rank])))) {
			pairs.sources[pairs.openAfter[rank]] = source
		} else if isInDoubt {
			detached = append(detached, shallowCopy(item))
		}
	}
	return detached
}

func itemsOf(slice reflect.Value) []reflect.Value {
	items := make([]reflect.Value, slice.Len())
	for index := range items {
		items[index] = slice.Index(index)
	}
	return items
}

func isDeepEqual(one, other reflect.Value) bool {
	return reflect.DeepEqual(one.Addr().Interface(), other.Addr().Interface())
}

// encodedItem is absent for an item without an encoding, which equals no decoded one.
func encodedItem(item reflect.Value) jsonText {
	encoded, _ := encodeDocument(item.Addr().Interface())
	return jsonText(encoded)
}

func isReference(value reflect.Value) bool {
	return slices.Contains([]reflect.Kind{reflect.Map, reflect.Slice, reflect.Pointer}, value.Kind())
}
