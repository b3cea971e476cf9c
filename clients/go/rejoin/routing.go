// The order in which members are tried for a request, by the ring and the client's zone.
//
// Invariant: the order affects only speed and which zone counts as local, because any member accepts any request.

package rejoin

import (
	"crypto/md5"
	"encoding/binary"
	"math/bits"
	"math/rand/v2"
	"slices"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

// Members of the client's zone that come before other zones, unless more own the key. Each delays a failover.
const nearNodes = 3

// route places a request on the ring. The zero route is for a request without a key.
type route struct {
	bucket, key string
	isPerZone   bool
}

// routing is one download of the ring, as seen from a zone.
type routing struct {
	partitions []*rejoinpb.Owners
	near, far  []string
	isNear     map[string]bool
}

func newRouting(ring *rejoinpb.RingResponse, zone string) routing {
	r := routing{partitions: ring.Partitions, isNear: map[string]bool{}}
	for _, member := range ring.Members {
		if zone != "" && member.Zone == zone {
			r.near = append(r.near, member.Node)
			r.isNear[member.Node] = true
		} else {
			r.far = append(r.far, member.Node)
		}
	}
	return r
}

// order lists the key's owners in the zone by rank, others of the zone, the other owners, and further members. A name
// may occur twice. The length does not grow with the cluster.
func (r routing) order(to route) []string {
	var owners []string
	start := rand.IntN(1 << 30)
	if to.bucket != "" && len(r.partitions) > 0 {
		start = to.partition(len(r.partitions))
		owners = r.partitions[start].GetZoneNodes()
		if !to.isPerZone || len(owners) == 0 {
			owners = r.partitions[start].GetNodes()
		}
	}
	near := slices.DeleteFunc(slices.Clone(owners), func(name string) bool { return !r.isNear[name] })
	for _, name := range spread(r.near, start, nearNodes) {
		if len(near) < nearNodes && !slices.Contains(near, name) {
			near = append(near, name)
		}
	}
	return slices.Concat(near, owners, spread(r.far, start, attemptsMax), spread(r.near, start, attemptsMax))
}

func (r route) partition(partitions int) int {
	digest := md5.Sum([]byte(r.bucket + "\x00" + r.key))
	partition, _ := bits.Mul64(binary.BigEndian.Uint64(digest[:]), uint64(partitions))
	return int(partition)
}

// spread picks up to count names from all over the list, because neighbours in it tend to fail together.
func spread(names []string, start, count int) []string {
	picked := make([]string, min(count, len(names)))
	for step := range picked {
		picked[step] = names[(start+step*len(names)/len(picked))%len(names)]
	}
	return picked
}
