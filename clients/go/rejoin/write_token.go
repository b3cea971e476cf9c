// Makes write tokens, with which the cluster stores at most one attempt of a write.
//
// Invariant: a token's time comes from the ring and the monotonic clock, so the client's wall clock may be wrong.

package rejoin

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const (
	decidersPerKey = 3
	// A time, a random number, and the process of each decider.
	tokenBytes = 8 * (2 + decidersPerKey)
)

// tokenScope says whose deciders a write has. The zero scope is for a write that never has a token.
type tokenScope struct {
	route route
	// In the cluster, or in each zone.
	replicas int
	isLocal  bool
}

func (c *cluster) usesWriteTokens() bool {
	return !c.config.DisableWriteTokens && c.ring.Load().tokens.timeMs != 0
}

func (b *Bucket) tokenScope(found description, request writeRequest) tokenScope {
	if !found.usesWriteTokens {
		return tokenScope{}
	}
	// A token that one of the caller's options has set is the caller's to repeat.
	if b.cluster.config.DisableWriteTokens || cmp.Or(request.GetW(), found.w) == 1 || len(request.GetWriteToken()) > 0 {
		return tokenScope{}
	}
	isLocal := cmp.Or(request.GetQuorum(), found.quorum) == rejoinpb.Quorum_QUORUM_LOCAL && !request.GetRequireFirstPrimary()
	return tokenScope{b.routeOf(found, string(request.GetKey())), cmp.Or(found.replicas, decidersPerKey), found.isPerZone && isLocal}
}

// tokenSource is what one download of the ring says about tokens.
type tokenSource struct {
	// 0 if the cluster takes no tokens.
	timeMs     uint64
	receivedAt time.Time
	partitions []*rejoinpb.Owners
	members    map[string]*rejoinpb.Member
	// The client's zone, if it has members.
	home string
	// Empty for an address that leads to several zones.
	zones map[*node]string
}

func newTokenSource(told *rejoinpb.RingResponse, nodes map[string]*node, zone string) tokenSource {
	s := tokenSource{
		timeMs: told.TokenTimeMs, receivedAt: time.Now(), partitions: told.Partitions,
		members: map[string]*rejoinpb.Member{}, zones: map[*node]string{},
	}
	for _, member := range told.Members {
		s.members[member.Node] = member
		if member.Zone == zone {
			s.home = zone
		}
		if other, isShared := s.zones[nodes[member.Node]]; isShared && other != member.Zone {
			s.zones[nodes[member.Node]] = ""
		} else {
			s.zones[nodes[member.Node]] = member.Zone
		}
	}
	return s
}

// issue returns a new token for an attempt at a node, or nil if the write can have none.
func (s *tokenSource) issue(scope tokenScope, at *node) []byte {
	if s.timeMs == 0 || scope.replicas == 0 || len(s.partitions) == 0 {
		return nil
	}
	token := make([]byte, 0, tokenBytes)
	token = binary.BigEndian.AppendUint64(token, s.timeMs+uint64(time.Since(s.receivedAt).Milliseconds()))
	token = binary.BigEndian.AppendUint64(token, rand.Uint64())
	primaries := s.primaries(scope, at)
	if len(primaries) < decidersPerKey {
		return nil
	}
	for _, name := range primaries[:decidersPerKey] {
		token = binary.BigEndian.AppendUint64(token, s.members[name].GetProcess())
	}
	return token
}

// primaries lists them by rank; for a local quorum, only those in the node's zone.
func (s *tokenSource) primaries(scope tokenScope, at *node) (names []string) {
	owners := s.partitions[scope.route.partition(len(s.partitions))]
	if !scope.route.isPerZone {
		return owners.Nodes[:min(scope.replicas, len(owners.Nodes))]
	}
	local, counts := cmp.Or(s.zones[at], s.home), map[string]int{}
	for _, name := range owners.ZoneNodes {
		zone := s.members[name].GetZone()
		local = cmp.Or(local, zone)
		if counts[zone]++; counts[zone] <= scope.replicas && (!scope.isLocal || zone == local) {
			names = append(names, name)
		}
	}
	return names
}
