// The table of clients/conformance/retries.jsonl, which all clients share.

package rejoin

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func decisionOn(failed *Error) string {
	if failed.allowsAnotherNode() {
		return map[error]string{ErrUnavailable: "next", ErrRefused: "next-then-refused"}[failed.Class]
	}
	return map[error]string{ErrUnavailable: "unavailable", ErrRefused: "refused", ErrUnknownOutcome: "unknown-outcome"}[failed.Class]
}

func TestEveryErrorOfTheSharedTableGetsItsDecision(t *testing.T) {
	table, err := os.ReadFile("../../conformance/retries.jsonl")
	must(t, err)
	for _, line := range bytes.Split(bytes.TrimSpace(table), []byte("\n")) {
		var row struct {
			Code                                codes.Code
			Reason, Outcome, Retry, Read, Write string
			DoubtsNode                          bool `json:"doubts_node"`
		}
		must(t, json.Unmarshal(line, &row))
		info := &errdetails.ErrorInfo{Domain: "rejoin", Reason: row.Reason, Metadata: map[string]string{"outcome": row.Outcome}}
		if row.Retry != "" {
			info.Metadata["retry"] = row.Retry
		}
		answer, err := status.New(row.Code, "why").WithDetails(info)
		must(t, err)
		item := &rejoinpb.ItemError{Code: int32(row.Code), Reason: row.Reason, Outcome: row.Outcome, Retry: row.Retry}
		for _, ended := range []failure{failureOf(answer.Err()), failureOfItem(item)} {
			for effect, wanted := range map[effect]string{reads: row.Read, writes: row.Write} {
				client, _ := scriptedClient(t)
				n, failed := client.cluster.seeds[0], ended.classify(effect)
				client.cluster.onOutcome(context.Background(), n.link.Load(), failed)
				isDoubted := n.liveness.isDoubted.Load()
				if got := decisionOn(failed); got != wanted || isDoubted != row.DoubtsNode {
					t.Errorf("%s: got %s instead of %s; the node is doubted: %t", line, got, wanted, isDoubted)
				}
			}
		}
	}
}
