// The exports of a data type as Go sees them: wit/deps/updater.wit by the canonical ABI.
//
// Holds no policy: resolver.go defines `apply`, `view` and `operations`.

package main

import "unsafe"

// Writer is who applies an operation. The pair of Actor and Counter names one operation for ever.
type Writer struct {
	Actor   string
	Counter uint64
	NowMs   uint64
}

// Applied is what `apply` makes of an operation.
type Applied struct {
	Delta       []byte
	NeedsLatest bool
}

// Shown is what a reader sees.
type Shown struct {
	Value       []byte
	ContentType string
}

// Refusal says why an operation or a state is not accepted.
type Refusal struct {
	Code    string
	Message string
}

// A `result` of the contract is a tag and up to two lists.
const resultBytes = 20

func refused(refusal *Refusal) unsafe.Pointer {
	answer := allocate(resultBytes)
	answer[0] = 1
	putBytes(answer[4:], []byte(refusal.Code))
	putBytes(answer[12:], []byte(refusal.Message))
	return pointer(answer)
}

//go:wasmexport rejoin:updater/updater@1.0.0#apply
func rejoinApply(
	key unsafe.Pointer, keyLength uint32,
	hasState uint32, state unsafe.Pointer, stateLength uint32,
	operation unsafe.Pointer, operationLength uint32,
	actor unsafe.Pointer, actorLength uint32, counter uint64, nowMs uint64,
	params unsafe.Pointer, paramsLength uint32,
) unsafe.Pointer {
	var given []byte
	if hasState != 0 {
		given = memory(state, stateLength)
	}
	by := Writer{string(memory(actor, actorLength)), counter, nowMs}
	applied, refusal := apply(memory(key, keyLength), given, memory(operation, operationLength), by, memory(params, paramsLength))
	if refusal != nil {
		return refused(refusal)
	}
	answer := allocate(resultBytes)
	putBytes(answer[4:], applied.Delta)
	if applied.NeedsLatest {
		answer[12] = 1
	}
	return pointer(answer)
}

//go:wasmexport rejoin:updater/updater@1.0.0#view
func rejoinView(
	key unsafe.Pointer, keyLength uint32,
	state unsafe.Pointer, stateLength uint32,
	params unsafe.Pointer, paramsLength uint32,
) unsafe.Pointer {
	shown, refusal := view(memory(key, keyLength), memory(state, stateLength), memory(params, paramsLength))
	if refusal != nil {
		return refused(refusal)
	}
	answer := allocate(resultBytes)
	putBytes(answer[4:], shown.Value)
	putBytes(answer[12:], []byte(shown.ContentType))
	return pointer(answer)
}

//go:wasmexport rejoin:updater/updater@1.0.0#operations
func rejoinOperations(params unsafe.Pointer, paramsLength uint32) unsafe.Pointer {
	typical := operations(memory(params, paramsLength))
	list := allocate(uint32(8 * len(typical)))
	for i, operation := range typical {
		putBytes(list[8*i:], []byte(operation))
	}
	answer := allocate(8)
	putList(answer, list, len(typical))
	return pointer(answer)
}
