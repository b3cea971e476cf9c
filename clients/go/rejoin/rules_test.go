// The rules that need no cluster: error classes, the bound of a session, and mistakes in a Config.

package rejoin

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func failedWith(t *testing.T, code codes.Code, domain, reason, outcome string) error {
	info := &errdetails.ErrorInfo{Domain: domain, Reason: reason, Metadata: map[string]string{"outcome": outcome}}
	detailed, err := status.New(code, "why").WithDetails(info)
	must(t, err)
	return detailed.Err()
}

func TestAWriteWithoutProofOfANodeHasAnUnknownOutcome(t *testing.T) {
	for code := codes.Canceled; code <= codes.Unauthenticated; code++ {
		for _, err := range []error{
			status.Error(code, "why"),
			failedWith(t, code, "rejoin", "OUTCOME_UNKNOWN", "unknown"),
			failedWith(t, code, "a-proxy", "NOT_STORED", "not-stored"),
		} {
			if failed := failureOf(err).classify(writes); !errors.Is(failed, ErrUnknownOutcome) || failed.allowsAnotherNode() {
				t.Errorf("%v became %v", err, failed)
			}
		}
	}
}

func TestASessionForgetsTheKeyThatItUsedLongestAgo(t *testing.T) {
	session := newSession(nil)
	key := func(number int) bucketKey { return bucketKey{"notes", strconv.Itoa(number)} }
	for number := range contextsMax {
		session.remember(key(number), []byte("seen"))
	}
	session.remember(key(0), []byte("again"))
	session.remember(key(contextsMax), []byte("seen"))
	if string(session.recall(key(0))) != "again" || session.recall(key(1)) != nil || session.order.Len() != contextsMax {
		t.Errorf("it holds %q and %q", session.recall(key(0)), session.recall(key(1)))
	}
}

func TestNoSecretTravelsInPlainTextUnasked(t *testing.T) {
	node, _ := refusing(t)
	for message, config := range map[string]Config{
		"plain text": {Nodes: []string{strings.Replace(node, "127.0.0.1", "0.0.0.0", 1)}, Token: "secret"},
		"needs TLS":  {Nodes: []string{"https://" + node}},
	} {
		if _, err := Connect(context.Background(), config); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("expected %q, got %v", message, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
