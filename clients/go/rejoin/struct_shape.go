// Which fields of a struct take part in its JSON.

package rejoin

import (
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"sync"
)

type structShape struct {
	// The exported fields, with those of embedded structs in their place.
	fields []reflect.StructField
	// The type decodes itself, so any of its fields may hold a part of the document.
	isCustom bool
}

// By reflect.Type, so it is bounded by the program's types.
var structShapes sync.Map

func shapeOf(structType reflect.Type) *structShape {
	if known, isKnown := structShapes.Load(structType); isKnown {
		return known.(*structShape)
	}
	pointer := reflect.PointerTo(structType)
	shape := &structShape{
		isCustom: pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) || pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()),
	}
	for index := range structType.NumField() {
		switch field := structType.Field(index); {
		case field.Tag.Get("json") == "-" && !shape.isCustom:
		case field.Anonymous && field.Type.Kind() == reflect.Struct && !shapeOf(field.Type).isOpaque():
			for _, promoted := range shapeOf(field.Type).fields {
				promoted.Index = append([]int{index}, promoted.Index...)
				shape.fields = append(shape.fields, promoted)
			}
		case field.IsExported():
			shape.fields = append(shape.fields, field)
		}
	}
	structShapes.Store(structType, shape)
	return shape
}

// isOpaque holds for a type such as time.Time, which can only be copied and encoded as a whole.
func (s *structShape) isOpaque() bool {
	return s.isCustom && len(s.fields) == 0
}

// isStruct holds for a struct that is not opaque.
func isStruct(value reflect.Value) bool {
	return value.Kind() == reflect.Struct && !shapeOf(value.Type()).isOpaque()
}

// jsonName is the name of a field's member in a document.
func jsonName(field reflect.StructField) string {
	if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
		return name
	}
	return field.Name
}

// isMapAt says that a type declares a map at this path. JSON has the same null for a nil map and a nil pointer.
func isMapAt(declared reflect.Type, path treePath) bool {
	if declared == nil {
		return false
	}
	if len(path) == 0 {
		return declared.Kind() == reflect.Map
	}
	switch declared.Kind() {
	case reflect.Pointer:
		return isMapAt(declared.Elem(), path)
	case reflect.Map, reflect.Slice, reflect.Array:
		return isMapAt(declared.Elem(), path[1:])
	case reflect.Struct:
		var found reflect.StructField
		for _, field := range reflect.VisibleFields(declared) {
			// An outer field hides an embedded one of the same name.
			if field.IsExported() && jsonName(field) == path[0] && (found.Type == nil || len(field.Index) < len(found.Index)) {
				found = field
			}
		}
		return isMapAt(found.Type, path[1:])
	}
	return false
}
