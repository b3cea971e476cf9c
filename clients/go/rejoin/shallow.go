// Copies and compares values as an assignment sees them: maps, pointers and slices count by their address.

package rejoin

import (
	"reflect"
	"slices"
)

// shallowCopy returns a value that can be set.
func shallowCopy(value reflect.Value) reflect.Value {
	copied := reflect.New(value.Type()).Elem()
	copied.Set(value)
	return copied
}

func cloneSlice(slice reflect.Value) reflect.Value {
	return reflect.AppendSlice(reflect.MakeSlice(slice.Type(), 0, slice.Len()), slice)
}

// isSame ignores what JSON does not show, such as unexported fields, a time's monotonic clock or the type of a number.
func isSame(one, other reflect.Value) bool {
	switch kind := one.Kind(); {
	case kind == reflect.Interface && !one.IsNil() && !other.IsNil() && one.Elem().Type() == other.Elem().Type():
		return isSame(one.Elem(), other.Elem())
	case isStruct(one):
		return !slices.ContainsFunc(shapeOf(one.Type()).fields, func(field reflect.StructField) bool {
			return !isSame(one.FieldByIndex(field.Index), other.FieldByIndex(field.Index))
		})
	case kind == reflect.Interface || kind == reflect.Struct:
		return one.Comparable() && one.Equal(other) || encodedItem(shallowCopy(one)).canonical() == encodedItem(shallowCopy(other)).canonical()
	case kind == reflect.Array:
		return startsWith(one, other)
	case kind == reflect.Slice:
		return one.Len() == other.Len() && (one.Len() == 0 || sharesMemory(one, other))
	case kind == reflect.Map:
		return one.UnsafePointer() == other.UnsafePointer() || one.Len()+other.Len() == 0
	}
	return one.Kind() == reflect.Func || one.Equal(other)
}

// sharesMemory holds only for strings and slices that are not empty.
func sharesMemory(one, other reflect.Value) bool {
	hasMemory := (one.Kind() == reflect.String || one.Kind() == reflect.Slice) && one.Len() > 0 && other.Len() > 0
	return hasMemory && one.UnsafePointer() == other.UnsafePointer()
}

// liesIn says whether a slice begins in the array of another.
func liesIn(slice, other reflect.Value) bool {
	return slice.Cap() > 0 && slice.Pointer()-other.Pointer() < uintptr(other.Cap())*other.Type().Elem().Size()
}

func startsWith(slice, start reflect.Value) bool {
	for index := range start.Len() {
		if !isSame(slice.Index(index), start.Index(index)) {
			return false
		}
	}
	return true
}
