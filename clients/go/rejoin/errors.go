// The errors of requests, and the rules that turn a failed attempt into one.
//
// Invariant: a write gets a class other than ErrUnknownOutcome only with proof that it stored nothing.

package rejoin

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// The classes of errors; test for them with [errors.Is].
var (
	// ErrRefused means that the request is at fault. Nothing was stored, and the same request will be refused again.
	ErrRefused = errors.New("the request was refused")
	// ErrUnavailable means that no node could serve the request in time.
	ErrUnavailable = errors.New("nothing was stored, a retry is safe")
	// ErrUnknownOutcome means that the write may be stored, now or later. Either no repeat with its write token found
	// out in time, or it had no token, and a repeat would have been a second write.
	ErrUnknownOutcome = errors.New("the write may be stored, even after a get has missed it: repeat it only with the same request id, or if a second write does no harm")
	// ErrSiblings means that one value was asked for, and the key has several. Nothing was stored.
	ErrSiblings = errors.New("use Read.Values, pass a merge function, or bind a resolver to the bucket")
)

// The reason of a node that belongs to another cluster than the client's. It counts as one that cannot be reached.
const wrongCluster = "WRONG_CLUSTER"

const (
	overloaded     = "OVERLOADED"
	outcomeUnknown = "OUTCOME_UNKNOWN"
	tokenUnusable  = "TOKEN_UNUSABLE"
)

// What a node can prove of a write that has failed.
const (
	notStored = "not-stored"
	// No attempt with this token is or will be stored.
	tokenSpent = "spent"
	// This attempt has stored nothing, but another with its token may.
	tokenUnused = "unused"
)

// A node's word on whether a request can succeed as it is.
const (
	retryElsewhere = "elsewhere"
	retryLater     = "later"
	retryNo        = "no"
)

// Error is a failed request.
type Error struct {
	// Class is ErrRefused, ErrUnavailable, ErrUnknownOutcome or ErrSiblings.
	Class error
	// Reason is the node's word for the cause, such as NO_SUCH_BUCKET. It may be empty.
	Reason  string
	Message string

	// The node has said that another one may do better.
	doubtsNode bool
}

func (e *Error) Error() string {
	if e.Reason == "" {
		return fmt.Sprintf("rejoin: %s; %v", e.Message, e.Class)
	}
	return fmt.Sprintf("rejoin: %s (%s); %v", e.Message, e.Reason, e.Class)
}

// isAnswer tells the error of a node of the client's cluster from the client's report of its silence.
func (e *Error) isAnswer() bool {
	return e.Reason != "" && e.Reason != "UNREACHABLE" && e.Reason != wrongCluster
}

// Unwrap returns the class.
func (e *Error) Unwrap() error {
	return e.Class
}

// Reason returns the reason of the [Error] that err is or wraps, or "" if there is none.
func Reason(err error) string {
	var failed *Error
	if errors.As(err, &failed) {
		return failed.Reason
	}
	return ""
}

func unavailable(reason, format string, arguments ...any) *Error {
	return &Error{Class: ErrUnavailable, Reason: reason, Message: fmt.Sprintf(format, arguments...)}
}

func refused(reason, message string) *Error {
	return &Error{Class: ErrRefused, Reason: reason, Message: message}
}

func errNegativeTTL() *Error {
	return refused("BAD_TTL", "the time to live is negative")
}

// allowsAnotherNode holds for a missing bucket too: the node may not have heard of a new one yet.
func (e *Error) allowsAnotherNode() bool {
	if e.Reason == "FIRST_PRIMARY_UNREACHABLE" {
		return false // The caller has asked to hear of it, not to wait for that node.
	}
	return e.Class == ErrUnavailable || e.Class == ErrRefused && e.Reason == "NO_SUCH_BUCKET"
}

// effect says whether sending a request twice would write twice.
type effect int

const (
	reads effect = iota
	writes
)

var (
	requestAtFault = []codes.Code{
		codes.InvalidArgument, codes.NotFound, codes.FailedPrecondition,
		codes.PermissionDenied, codes.Unauthenticated, codes.Unimplemented,
	}
	// How gRPC reports a stream that a GOAWAY left out (RFC 9113, 6.8). It exports no error for that; if the text
	// changes, such a write has an unknown outcome.
	leftOutMessages = []string{"the connection is draining", "the stream is rejected because server is draining the connection"}
)

// unsent is the error of a call that never got a stream, as when its node stopped just after connect.
type unsent struct{ error }

func (u unsent) GRPCStatus() *status.Status {
	return status.Convert(u.error)
}

// failure is how an attempt ended. Its reason is empty unless a node gave it, and its outcome unless there is proof.
type failure struct {
	code                                        codes.Code
	message, reason, outcome, writeToken, retry string
}

func failureOf(err error) failure {
	ended := status.Convert(err)
	for _, detail := range ended.Details() {
		// What something else says, such as a proxy, proves nothing.
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.Domain == "rejoin" {
			return failure{ended.Code(), ended.Message(), info.Reason, info.Metadata["outcome"], info.Metadata["write_token"], info.Metadata["retry"]}
		}
	}
	if errors.As(err, &unsent{}) || ended.Code() == codes.Unavailable && slices.Contains(leftOutMessages, ended.Message()) {
		return failure{code: ended.Code(), message: ended.Message(), outcome: notStored}
	}
	return failure{code: ended.Code(), message: ended.Message()}
}

// errorOf classifies what an attempt has returned, unless that is nil.
func errorOf(err error, effect effect) *Error {
	if err == nil {
		return nil
	}
	var failed *Error
	if errors.As(err, &failed) {
		return failed
	}
	return failureOf(err).classify(effect)
}

func failureOfItem(item *rejoinpb.ItemError) failure {
	return failure{codes.Code(item.GetCode()), item.GetMessage(), item.GetReason(), item.GetOutcome(), item.GetWriteToken(), item.GetRetry()}
}

// retryHint infers the hint if there is none: from a node of 0.5.0, a proxy, or gRPC itself.
func (f failure) retryHint() string {
	switch {
	case f.retry != "":
		return f.retry
	case f.code == codes.Unavailable || f.code == codes.Internal:
		return retryElsewhere
	case f.code == codes.DeadlineExceeded || f.reason == overloaded:
		return retryLater
	case f.reason == "" && !slices.Contains(requestAtFault, f.code):
		return retryLater
	}
	return retryNo
}

func (f failure) classify(effect effect) *Error {
	failed := &Error{Class: ErrUnavailable, Reason: f.reason, Message: f.message}
	retry := f.retryHint()
	switch {
	case effect == writes && f.outcome != notStored:
		failed.Class = ErrUnknownOutcome
	case retry == retryNo:
		failed.Class = ErrRefused
	}
	failed.doubtsNode = retry == retryElsewhere && failed.isAnswer()
	return failed
}
