// The latest causal context of each key that a session has used (Dynamo 4.1).
//
// Invariant: a session holds at most contextsMax keys. A forgotten context causes a sibling, never a lost write.

package rejoin

import (
	"container/list"
	"sync"
)

// 16 MiB if each is as long as a context can be.
const contextsMax = 1024

// Session remembers the causal contexts of its latest 1,024 keys, so that a put after a get needs no explicit one.
//
// Use one session for each user or goroutine: if two use the same key in one session, one may replace a version that
// only the other has read.
type Session struct {
	cluster *cluster

	mutex   sync.Mutex // Guards the fields below.
	entries map[bucketKey]*list.Element
	// Of sessionEntry, the one used longest ago first.
	order list.List
}

type sessionEntry struct {
	key     bucketKey
	context CausalContext
}

func newSession(cluster *cluster) *Session {
	return &Session{cluster: cluster, entries: map[bucketKey]*list.Element{}}
}

// Bucket is like [Client.Bucket], with this session's contexts.
func (s *Session) Bucket(name string) *Bucket {
	return &Bucket{name: name, cluster: s.cluster, session: s}
}

// recall and remember take a nil session, which remembers nothing.
func (s *Session) recall(key bucketKey) CausalContext {
	if s == nil {
		return nil
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if entry := s.entries[key]; entry != nil {
		return entry.Value.(sessionEntry).context
	}
	return nil
}

func (s *Session) remember(key bucketKey, context CausalContext) {
	if s == nil {
		return
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if entry := s.entries[key]; entry != nil {
		s.order.Remove(entry)
	}
	s.entries[key] = s.order.PushBack(sessionEntry{key, context})
	if len(s.entries) > contextsMax {
		delete(s.entries, s.order.Remove(s.order.Front()).(sessionEntry).key)
	}
}
