// The plugin contract, version 1, as Go sees it: records, memory and the exports that every plugin has.
//
// Lays out the records of wit/plugin.wit by the canonical ABI: a list or string is a pointer and a length, a
// record its fields in order. Holds no policy: {{source}} defines `description` and `checkParams`.
// wasi.wat answers what Go's runtime asks of an operating system.
//
// Invariant: an instance lives for one request, so what is handed out is kept until the end.

package main

import (
	"encoding/binary"
	"unsafe"
)

func main() {}

// Flags of Description.Laws.
const (
	Commutative = 1 << iota
	Associative
	Idempotent
)

// Description is what `describe` says; each sample is the values of its siblings, as text.
type Description struct {
	Name    string
	Version string
	Laws    byte
	Samples [][]string
	// Layout says, in JSON, how a bucket with edits merges the fields of a document.
	Layout string
	// ThreeWay asks for the common ancestor of a resolver's siblings.
	ThreeWay bool
	// Validates is a validator's level, which decides what it is shown.
	Validates string
}

// Keeps the collector from what only the host points to.
var handedOut [][]byte

// allocate gives memory that is aligned to 16 and zero.
func allocate(size uint32) []byte {
	block := make([]byte, size+16)
	handedOut = append(handedOut, block)
	start := -uintptr(unsafe.Pointer(&block[0])) & 15
	return block[start : start+uintptr(size) : start+uintptr(size)]
}

func address(bytes []byte) uint32 { return uint32(uintptr(unsafe.Pointer(unsafe.SliceData(bytes)))) }

// memory is what the host placed at a pointer.
func memory(at unsafe.Pointer, length uint32) []byte { return unsafe.Slice((*byte)(at), length) }

func put32(at []byte, value uint32) { binary.LittleEndian.PutUint32(at, value) }

func putBytes(at []byte, bytes []byte) {
	handedOut = append(handedOut, bytes)
	put32(at, address(bytes))
	put32(at[4:], uint32(len(bytes)))
}

func putList(at []byte, list []byte, length int) {
	put32(at, address(list))
	put32(at[4:], uint32(length))
}

const siblingBytes = 40

func getBytes(record []byte) []byte {
	at := uintptr(binary.LittleEndian.Uint32(record))
	return memory(unsafe.Pointer(at), binary.LittleEndian.Uint32(record[4:]))
}

const extraBytes = 16

// getExtras reads a list of extras. An empty value is not nil, so nil means that the extra is absent.
func getExtras(list unsafe.Pointer, length uint32) map[string][]byte {
	extras := map[string][]byte{}
	for rest := memory(list, length*extraBytes); len(rest) > 0; rest = rest[extraBytes:] {
		value := getBytes(rest[8:])
		if value == nil {
			value = []byte{}
		}
		extras[string(getBytes(rest))] = value
	}
	return extras
}

func putExtras(at []byte, extras [][2]string) {
	list := allocate(uint32(extraBytes * len(extras)))
	for i, extra := range extras {
		putBytes(list[extraBytes*i:], []byte(extra[0]))
		putBytes(list[extraBytes*i+8:], []byte(extra[1]))
	}
	putList(at, list, len(extras))
}

func pointer(bytes []byte) unsafe.Pointer { return unsafe.Pointer(unsafe.SliceData(bytes)) }

// The host places arguments with it.
//
//go:wasmexport cabi_realloc
func rejoinRealloc(old unsafe.Pointer, oldSize, alignment, newSize uint32) unsafe.Pointer {
	if newSize <= oldSize {
		return old
	}
	moved := allocate(newSize)
	if oldSize > 0 {
		copy(moved, memory(old, oldSize))
	}
	return pointer(moved)
}

//go:wasmexport rejoin:plugin/about@1.0.0#describe
func rejoinDescribe() unsafe.Pointer {
	answer := allocate(36)
	putBytes(answer, []byte(description.Name))
	putBytes(answer[8:], []byte(description.Version))
	answer[16] = description.Laws
	samples := allocate(uint32(24 * len(description.Samples)))
	for i, values := range description.Samples {
		sample := samples[24*i:]
		putBytes(sample, []byte("sample"))
		siblings := allocate(uint32(siblingBytes * len(values)))
		for j, value := range values {
			sibling := siblings[siblingBytes*j:]
			putBytes(sibling, []byte(value))
			putBytes(sibling[8:], []byte("text/plain"))
			binary.LittleEndian.PutUint64(sibling[24:], 1_700_000_000_000)
		}
		putList(sample[8:], siblings, len(values))
	}
	putList(answer[20:], samples, len(description.Samples))
	var extras [][2]string
	if description.Layout != "" {
		extras = append(extras, [2]string{"fields", description.Layout})
	}
	if description.ThreeWay {
		extras = append(extras, [2]string{"three-way", ""})
	}
	if description.Validates != "" {
		extras = append(extras, [2]string{"validates", description.Validates})
	}
	putExtras(answer[28:], extras)
	return pointer(answer)
}

//go:wasmexport rejoin:plugin/about@1.0.0#check-params
func rejoinCheckParams(params unsafe.Pointer, length uint32) unsafe.Pointer {
	answer := allocate(12)
	if message := checkParams(memory(params, length)); message != "" {
		answer[0] = 1
		putBytes(answer[4:], []byte(message))
	}
	return pointer(answer)
}
