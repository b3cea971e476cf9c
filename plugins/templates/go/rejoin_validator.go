// Makes the exports of a validator from the plugin's function `validate`. Holds no policy.

package main

import (
	"encoding/json"
	"unsafe"
)

// Write is what `validate` judges.
type Write struct {
	Key    []byte
	Action Action
	// The client's name. Empty without authentication, and for a merge or a check.
	Caller string
	// What a get will return after the write. Absent for a delete.
	Next *Value
	// What a get returns now. Absent for a new key, a merge or a check.
	Previous *Value
	// The operation on a data type. Empty for the other actions.
	Operation []byte
	// The time of the write, in milliseconds since 1970.
	NowMs uint64
	// Whether the values and the operation are binary documents, such as those of Yjs.
	IsDocument bool
	Params     []byte
}

// Action is the kind of a write.
type Action string

const (
	Put    Action = "put"
	Delete Action = "delete"
	Apply  Action = "apply"
	Merge  Action = "merge"
	Check  Action = "check"
)

// Value is what a key holds before or after a write.
type Value struct {
	Data        []byte
	ContentType string
	Metadata    map[string]string
	// Zero if the value never expires.
	ExpiresAtMs uint64
}

// Refusal says why a write is not accepted.
type Refusal struct {
	Code    string
	Message string
}

// Refuse makes a Refusal. The code is for programs, and the message for people.
func Refuse(code, message string) *Refusal { return &Refusal{code, message} }

// decodeExtra reads a number or an object. An absent extra gives the zero value.
func decodeExtra[T any](extra []byte) (decoded T) {
	if extra != nil {
		if err := json.Unmarshal(extra, &decoded); err != nil {
			panic(err)
		}
	}
	return decoded
}

func getValue(extras map[string][]byte, prefix string, data []byte) *Value {
	return &Value{
		Data:        data,
		ContentType: string(extras[prefix+"content-type"]),
		Metadata:    decodeExtra[map[string]string](extras[prefix+"metadata"]),
		ExpiresAtMs: decodeExtra[uint64](extras[prefix+"expires-at-ms"]),
	}
}

//go:wasmexport rejoin:plugin/validator@1.0.0#validate
func rejoinValidate(
	key unsafe.Pointer, keyLength uint32,
	value unsafe.Pointer, valueLength uint32,
	contentType unsafe.Pointer, contentTypeLength uint32,
	metadata unsafe.Pointer, metadataLength uint32,
	writtenAtMs uint64,
	valueExtras unsafe.Pointer, valueExtrasLength uint32,
	extrasList unsafe.Pointer, extrasLength uint32,
	params unsafe.Pointer, paramsLength uint32,
) unsafe.Pointer {
	extras := getExtras(extrasList, extrasLength)
	write := Write{
		Key:        memory(key, keyLength),
		Action:     Put,
		Caller:     string(extras["caller"]),
		Operation:  extras["operation"],
		NowMs:      decodeExtra[uint64](extras["now-ms"]),
		IsDocument: extras["document"] != nil,
		Params:     memory(params, paramsLength),
	}
	if action := extras["action"]; action != nil {
		write.Action = Action(action)
	}
	if write.Action != Delete {
		write.Next = getValue(extras, "", memory(value, valueLength))
	}
	if previous := extras["previous"]; previous != nil {
		write.Previous = getValue(extras, "previous-", previous)
	}
	answer := allocate(20)
	if refusal := validate(write); refusal != nil {
		answer[0] = 1
		putBytes(answer[4:], []byte(refusal.Code))
		putBytes(answer[12:], []byte(refusal.Message))
	}
	return pointer(answer)
}
