// Converts between Go values and the JSON of operations, queries and documents.
//
// Invariant: an encoding fails rather than replace the bytes of a string.

package rejoin

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"unicode/utf8"
	"unsafe"
)

var errNotUTF8 = errors.New("a string is not UTF-8; keep such data in a []byte, which is stored in base64")

// encodeJSON returns the bytes of json.Marshal. Nodes recognise a retry by them.
func encodeJSON(value any) ([]byte, error) {
	encoded, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	return encoded, checkText(value, encoded)
}

func encodeDocument(value any) ([]byte, error) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	if err == nil {
		err = checkText(value, encoded.Bytes())
	}
	if err != nil {
		return nil, refused("BAD_VALUE", "the document has no form in JSON: "+err.Error())
	}
	return bytes.TrimSpace(encoded.Bytes()), nil
}

func decodeDocument[T any](document []byte) (T, error) {
	var value, none T
	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil {
		return none, refused("BAD_VALUE", "the document does not fit its type: "+err.Error())
	}
	return value, nil
}

// checkText relies on encoding/json writing the escape \ufffd only in place of an invalid byte. It also copies that
// escape, like invalid bytes, from a json.RawMessage.
func checkText(value any, encoded []byte) error {
	count := countReplacements(encoded)
	if !utf8.Valid(encoded) || count > 0 && count > rawReplacements(reflect.ValueOf(value), map[unsafe.Pointer]bool{}) {
		return errNotUTF8
	}
	return nil
}

func countReplacements(encoded []byte) int {
	escape := []byte(`\ufffd`)
	if !bytes.Contains(encoded, escape) {
		return 0
	}
	return bytes.Count(bytes.ReplaceAll(encoded, []byte(`\\`), nil), escape)
}

// rawReplacements counts the escapes in a value's raw messages. entered has the references that lead to the value.
func rawReplacements(value reflect.Value, entered map[unsafe.Pointer]bool) (count int) {
	kind := value.Kind()
	if kind == reflect.Pointer || kind == reflect.Map {
		if entered[value.UnsafePointer()] {
			return 0
		}
		entered[value.UnsafePointer()] = true
		defer delete(entered, value.UnsafePointer())
	}
	switch kind {
	case reflect.Pointer, reflect.Interface:
		return rawReplacements(value.Elem(), entered)
	case reflect.Struct:
		for _, field := range shapeOf(value.Type()).fields {
			count += rawReplacements(value.FieldByIndex(field.Index), entered)
		}
	case reflect.Map:
		for entries := value.MapRange(); entries.Next(); {
			count += rawReplacements(entries.Value(), entered)
		}
	case reflect.Slice, reflect.Array:
		if value.Type() == reflect.TypeFor[json.RawMessage]() {
			return countReplacements(value.Bytes())
		}
		for index := range value.Len() {
			count += rawReplacements(value.Index(index), entered)
		}
	}
	return count
}
