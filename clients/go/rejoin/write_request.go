// Turns write options into the request of a put, a delete or an operation.
//
// Invariant: an option reaches its request, or the write is refused.

package rejoin

import (
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func (b *Bucket) putRequest(item Item) (*rejoinpb.PutRequest, error) {
	context := b.session.recall(bucketKey{b.name, item.Key})
	put := &rejoinpb.PutRequest{Bucket: b.name, Key: []byte(item.Key), Value: item.Value, Context: context}
	return put, setOptions(put, item.Options)
}

func (b *Bucket) deleteRequest(key string, options []WriteOption) (*rejoinpb.DeleteRequest, error) {
	put, err := b.putRequest(Item{Key: key, Options: options})
	if err != nil {
		return nil, err
	}
	// A delete has no value to omit or to expire, and callers may pass it the options of their puts.
	put.OmitValue, put.ExpiresAtMs = false, nil
	request := &rejoinpb.DeleteRequest{}
	return request, copyFields(put, request, "a delete")
}

func (b *Bucket) applyRequest(item Item) (*rejoinpb.ApplyRequest, error) {
	put := &rejoinpb.PutRequest{Context: b.session.recall(bucketKey{b.name, item.Key})}
	if err := setOptions(put, item.Options); err != nil {
		return nil, err
	}
	if put.Condition != rejoinpb.Condition_CONDITION_IF_CONTEXT && b.session != nil && !namesContext(item.Options) {
		put.Context = nil
	}
	if len(put.RequestId) == 0 {
		put.RequestId = automaticIDs.next()
	}
	request := &rejoinpb.ApplyRequest{Bucket: b.name, Key: []byte(item.Key), Operation: item.Value, IsRepeat: automaticIDs.isRepeat(put.RequestId)}
	return request, copyFields(put, request, "an operation")
}

// namesContext says whether the options replace a session's context, if only by none.
func namesContext(options []WriteOption) bool {
	const unset = "unset"
	probe := &rejoinpb.PutRequest{Context: []byte(unset)}
	for _, option := range options {
		option(probe)
	}
	return string(probe.Context) != unset
}

func setOptions(put *rejoinpb.PutRequest, options []WriteOption) error {
	for _, option := range options {
		option(put)
	}
	if int64(put.GetTtlMs()) < 0 {
		return errNegativeTTL()
	}
	isText := utf8.ValidString(put.ContentType)
	for name, value := range put.Metadata {
		isText = isText && utf8.ValidString(name) && utf8.ValidString(value)
	}
	if !isText {
		return refused("BAD_VALUE", "the content type or the metadata is not UTF-8; encode such bytes, for example in base64")
	}
	return nil
}

// copyFields copies each field that is set to the field of the same name, so a new option needs no code here.
func copyFields(put *rejoinpb.PutRequest, request proto.Message, kind string) (err error) {
	target := request.ProtoReflect()
	put.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if same := target.Descriptor().Fields().ByName(field.Name()); same != nil {
			target.Set(same, value)
		} else {
			err = &Error{Class: ErrRefused, Message: kind + " has no " + string(field.Name()) + "; leave that option out"}
		}
		return err == nil
	})
	return err
}
