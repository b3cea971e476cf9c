// Notices when a program puts back a copy from before a merge, which would undo what other writers have done.
//
// Go copies structs and slice headers on assignment, and a copy carries no mark. So each merge leaves a trace wherever
// it has changed a struct or replaced a slice: what was there before, and what it has shown instead. It also gives the
// struct's strings new addresses, which prove that a struct is the current one even if the program changes a field back.
//
// Invariant: a place has at most one trace, and a trace at most versionsMax earlier versions.

package rejoin

import (
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// The earlier versions that a trace keeps: the first, which a form takes when it opens, and the latest ones.
const versionsMax = 8

// place is a part of a document's Value.
type place struct {
	// The variable itself, or the map that has it under the key.
	holder, key reflect.Value
	name        string
	// Another item may move here, as when the program deletes or sorts.
	isInItem bool
}

type placeID struct {
	address unsafe.Pointer
	key     any
	held    reflect.Type
}

func (p place) item(holder reflect.Value) place {
	return place{holder: holder, name: p.name, isInItem: true}
}

func (p place) id(held reflect.Type) placeID {
	if p.key.IsValid() {
		return placeID{p.holder.UnsafePointer(), p.key.Interface(), held}
	}
	return placeID{p.holder.Addr().UnsafePointer(), nil, held}
}

type trace struct {
	at place
	// Shallow copies of a struct, or slice headers.
	shown   reflect.Value
	earlier []version
}

type version struct {
	value reflect.Value
	// The items that a slice had when it was replaced.
	items reflect.Value
	// Those of them that have left the document, although another writer may only have changed them.
	detached []detachedItem
	// The program has saved a change of the slice since.
	isSuperseded bool
}

type detachedItem struct {
	item    reflect.Value
	content jsonText
}

func watched(items []reflect.Value) (detached []detachedItem) {
	for _, item := range items {
		// A write to a struct shows in the replaced slice.
		if item.Kind() != reflect.Struct {
			detached = append(detached, detachedItem{item, encodedItem(item)})
		}
	}
	return detached
}

// isLostFrom holds if the program has changed the item, and has not put it back into the slice.
func (d detachedItem) isLostFrom(slice reflect.Value) bool {
	return encodedItem(d.item) != d.content && !slices.ContainsFunc(itemsOf(slice), func(item reflect.Value) bool { return isSame(item, d.item) })
}

type traces map[placeID]*trace

// check fails with STALE_VALUE.
func (all traces) check() error {
	for _, t := range all {
		if t.isStale() {
			return refused("STALE_VALUE", t.at.name+" seems to be a copy from before another writer's edit, which saving it would undo; "+
				"call Reload, and then make the change to Value inside Edit, or save copies only with SaveCopy")
		}
	}
	return nil
}

// onSaved forgets the edits of others that the program has replaced by its own.
func (all traces) onSaved() {
	for _, t := range all {
		now, isThere := t.current()
		if !isThere {
			continue
		}
		for index := range t.earlier {
			old := &t.earlier[index]
			if !isStruct(now) {
				old.detached = slices.DeleteFunc(old.detached, func(d detachedItem) bool { return encodedItem(d.item) != d.content })
				old.isSuperseded = old.isSuperseded || !isSame(now, t.shown)
				continue
			}
			for _, field := range shapeOf(now.Type()).fields {
				if own := now.FieldByIndex(field.Index); !isSame(own, t.shown.FieldByIndex(field.Index)) {
					old.value.FieldByIndex(field.Index).Set(own)
				}
			}
		}
		t.shown = shallowCopy(now)
	}
}

func (t *trace) current() (now reflect.Value, isThere bool) {
	if now = t.at.holder; t.at.key.IsValid() {
		now = now.MapIndex(t.at.key)
	}
	if now.Kind() == reflect.Interface {
		now = now.Elem()
	}
	return now, now.IsValid() && now.Type() == t.shown.Type()
}

func (t *trace) isStale() bool {
	now, isThere := t.current()
	return isThere && slices.ContainsFunc(t.earlier, func(old version) bool {
		if isStruct(now) {
			return t.isStaleStruct(now, old.value)
		}
		return t.isStaleSlice(now, old)
	})
}

// isStaleStruct holds if a field is as it was before, and nothing proves that the struct is the current one.
func (t *trace) isStaleStruct(now, old reflect.Value) bool {
	isUndone, isThisItem := false, false
	for _, field := range shapeOf(now.Type()).fields {
		value, shown, was := now.FieldByIndex(field.Index), t.shown.FieldByIndex(field.Index), old.FieldByIndex(field.Index)
		if sharesMemory(value, shown) && !sharesMemory(value, was) {
			return false
		}
		hasOwnTrace := isStruct(value) && !t.at.key.IsValid()
		isUndone = isUndone || !hasOwnTrace && isSame(value, was) && !isSame(value, shown)
		isThisItem = isThisItem || sharesMemory(value, was)
	}
	return isUndone && (isThisItem || !t.at.isInItem)
}

// isStaleSlice holds if the replaced slice is back, or it or a detached item was written to,
// or if append has made the present one from it.
func (t *trace) isStaleSlice(now reflect.Value, old version) bool {
	if liesIn(now, old.value) || !startsWith(old.value, old.items) ||
		slices.ContainsFunc(old.detached, func(item detachedItem) bool { return item.isLostFrom(now) }) {
		return true
	}
	if old.isSuperseded || t.at.isInItem || liesIn(now, t.shown) || now.Len() <= old.value.Cap() || !startsWith(now, old.value) {
		return false
	}
	isAdded := map[jsonText]bool{}
	for _, item := range itemsOf(t.shown) {
		isAdded[encodedItem(item)] = true
	}
	for _, item := range itemsOf(old.value) {
		delete(isAdded, encodedItem(item))
	}
	return !slices.ContainsFunc(itemsOf(now), func(item reflect.Value) bool { return isAdded[encodedItem(item)] })
}

// tracer collects the traces of one merge. Those of places that it does not visit end.
type tracer struct {
	old, traces traces
	// The merge discards unsaved changes, which the program may well make again.
	discards bool
}

func (t *tracer) onStruct(at place, before, now reflect.Value) {
	isChanged := !t.discards && !isSame(before, now)
	found := t.visit(at, now.Type(), isChanged, func() version { return version{value: before} })
	if found == nil {
		return
	}
	for _, field := range shapeOf(now.Type()).fields {
		value := now.FieldByIndex(field.Index)
		if value.Kind() == reflect.String && (isChanged || !sharesMemory(value, found.shown.FieldByIndex(field.Index))) {
			value.SetString(strings.Clone(value.String()))
		}
	}
	found.shown = shallowCopy(now)
}

func (t *tracer) onSlice(at place, before, now reflect.Value, detached []reflect.Value) {
	found := t.visit(at, now.Type(), !isSame(before, now), func() version {
		return version{value: before, items: cloneSlice(before), detached: watched(detached), isSuperseded: t.discards}
	})
	if found == nil {
		return
	}
	found.shown = shallowCopy(now)
	if t.discards {
		for index, old := range found.earlier {
			found.earlier[index].items = cloneSlice(old.value)
			for at, detached := range old.detached {
				old.detached[at].content = encodedItem(detached.item)
			}
		}
	}
}

// visit returns the place's trace, or nil if it needs none.
func (t *tracer) visit(at place, held reflect.Type, isChanged bool, before func() version) *trace {
	if !isChanged && len(t.old) == 0 {
		return nil
	}
	id := at.id(held)
	found := t.old[id]
	if isChanged {
		if found == nil {
			found = &trace{at: at}
		}
		if found.earlier = append(found.earlier, before()); len(found.earlier) > versionsMax {
			found.earlier = slices.Delete(found.earlier, 1, 2)
		}
	}
	if found != nil {
		t.traces[id] = found
	}
	return found
}
