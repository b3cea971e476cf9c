// The export of a resolver. Holds no policy: resolver.go defines `resolve`.

package main

import (
	"encoding/binary"
	"unsafe"
)

// Sibling is one of the values that stand beside each other under a key.
type Sibling struct {
	Value       []byte
	ContentType string
	WrittenAtMs uint64
}

// Resolution is one case of the variant: Merged, Deleted, Pick or KeepSiblings.
type Resolution struct {
	tag   byte
	bytes []byte
	place uint32
}

func Merged(value []byte) Resolution        { return Resolution{tag: 0, bytes: value} }
func Deleted() Resolution                   { return Resolution{tag: 1} }
func Pick(place uint32) Resolution          { return Resolution{tag: 2, place: place} }
func KeepSiblings(reason string) Resolution { return Resolution{tag: 3, bytes: []byte(reason)} }

//go:wasmexport rejoin:plugin/resolver@1.0.0#resolve
func rejoinResolve(
	key unsafe.Pointer, keyLength uint32,
	siblings unsafe.Pointer, siblingsLength uint32,
	extras unsafe.Pointer, extrasLength uint32,
	params unsafe.Pointer, paramsLength uint32,
) unsafe.Pointer {
	given := memory(siblings, siblingsLength*siblingBytes)
	taken := make([]Sibling, siblingsLength)
	for i := range taken {
		record := given[siblingBytes*i:]
		taken[i] = Sibling{
			Value:       getBytes(record),
			ContentType: string(getBytes(record[8:])),
			WrittenAtMs: binary.LittleEndian.Uint64(record[24:]),
		}
	}
	ancestor := getExtras(extras, extrasLength)["ancestor"]
	said := resolve(memory(key, keyLength), taken, ancestor, memory(params, paramsLength))
	answer := allocate(12)
	answer[0] = said.tag
	if said.tag == 2 {
		put32(answer[4:], said.place)
	} else {
		putBytes(answer[4:], said.bytes)
	}
	return pointer(answer)
}
