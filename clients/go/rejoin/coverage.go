// Checks who answers at the addresses that a watch follows.
//
// A node reports only its own replicas. If several members' addresses lead to one node, as behind a load balancer, the
// others are never heard. That is harmless while fewer than N are affected, because every key has a replica elsewhere.
//
// Invariant: an address that does not answer counts as a member that is down, and never ends a watch.

package rejoin

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"rejoin.example/rejoin.git/clients/go/rejoin/rejoinpb"
)

const wrongNode = "WRONG_NODE"

type coverage struct {
	cluster *cluster
	bucket  string

	mutex sync.Mutex // Guards the field below.
	// The name of the node that answers on each followed connection.
	answered map[*node]string
}

// check asks who answers. It refuses with WRONG_NODE if the watch would miss some keys of the bucket.
func (c *coverage) check(ctx context.Context, n *node, stub rejoinpb.ClusterClient) *Error {
	ctx, cancel := context.WithTimeout(ctx, c.cluster.config.Timeout)
	defer cancel()
	reply, err := stub.Ring(ctx, &rejoinpb.RingRequest{})
	if err != nil {
		return failureOf(err).classify(reads)
	}
	ring := c.cluster.ring.Load()
	if ring.members[reply.Node] == nil {
		return unavailable("", "%s leads to %s, which is not a member", n.address, reply.Node)
	}
	unreached := c.record(ring, n, reply.Node)
	if unreached == 0 {
		return nil
	}
	replicas, err := stub.PreferenceList(ctx, &rejoinpb.PreferenceListRequest{Bucket: c.bucket, Key: []byte("any")})
	if err != nil {
		return failureOf(err).classify(reads)
	}
	if unreached < int(replicas.N) {
		return nil
	}
	const format = "the addresses of %d members lead to other nodes, so a watch would miss changes; " +
		"give each node its own advertise_client, or set Config.Addresses"
	return refused(wrongNode, fmt.Sprintf(format, unreached))
}

// forget records that a stream has ended. Another node may answer there next time.
func (c *coverage) forget(n *node) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	delete(c.answered, n)
}

// record notes an answer, and returns the number of members that no address can lead to.
func (c *coverage) record(ring *ring, n *node, name string) int {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.answered[n] = name
	reached := map[string]bool{}
	for _, member := range ring.addressed {
		reached[cmp.Or(c.answered[member], member.address)] = true
	}
	return len(ring.addressed) - len(reached)
}
