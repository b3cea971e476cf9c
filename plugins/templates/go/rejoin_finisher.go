// The export of wit/deps/finisher.wit. Holds no policy: resolver.go defines `finish`.

package main

import "unsafe"

// Save is what `finish` gets. Merged is the three-way merge of Stored, the writer's Base and its To.
// All four are JSON objects.
type Save struct {
	Key, Merged, Stored, Base, To, Params []byte
}

//go:wasmexport rejoin:finisher/finisher@1.0.0#finish
func rejoinFinish(
	key unsafe.Pointer, keyLength uint32,
	merged unsafe.Pointer, mergedLength uint32,
	stored unsafe.Pointer, storedLength uint32,
	base unsafe.Pointer, baseLength uint32,
	to unsafe.Pointer, toLength uint32,
	params unsafe.Pointer, paramsLength uint32,
) unsafe.Pointer {
	document, err := finish(Save{
		Key:    memory(key, keyLength),
		Merged: memory(merged, mergedLength),
		Stored: memory(stored, storedLength),
		Base:   memory(base, baseLength),
		To:     memory(to, toLength),
		Params: memory(params, paramsLength),
	})
	answer := allocate(12)
	if err != nil {
		answer[0] = 1
		putBytes(answer[4:], []byte(err.Error()))
	} else {
		putBytes(answer[4:], document)
	}
	return pointer(answer)
}
