// The order of members, in a ring of the largest size.

package rejoin

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

func TestARequestTriesThreeNodesOfItsZoneAndThenTheOtherOwners(t *testing.T) {
	owners := &rejoinpb.Owners{Nodes: []string{"a1", "b1"}, ZoneNodes: []string{"a2", "b2", "a3", "b3"}}
	ring := &rejoinpb.RingResponse{Partitions: slices.Repeat([]*rejoinpb.Owners{owners}, 8192)}
	for _, zone := range []string{"a", "b"} {
		for number := range 1024 {
			ring.Members = append(ring.Members, &rejoinpb.Member{Node: fmt.Sprint(zone, number), Zone: zone})
		}
	}
	for pattern, order := range map[string][]string{
		`^b2 b3 b\d+ a2 `: newRouting(ring, "b").order(route{"notes", "k", true}),
		`^b1 `:            newRouting(ring, "b").order(route{"notes", "k", false}),
		`^a2 b2 a3 b3 `:   newRouting(ring, "unknown").order(route{"notes", "k", true}),
		`^(b\d+ ){3}a`:    newRouting(ring, "b").order(route{}),
	} {
		if len(order) >= 40 || !regexp.MustCompile(pattern).MatchString(strings.Join(order, " ")) {
			t.Errorf("expected %s, got %v", pattern, order)
		}
	}
}
