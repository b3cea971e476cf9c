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

// Of the documents that saves start from: as much again.
const basesBytesMax = 16 << 20

// Session remembers the causal contexts of its latest 1,024 keys, so that a put after a get needs no explicit one.
//
// Use one session for each user or goroutine: if two use the same key in one session, one may replace a version that
// only the other has read.
type Session struct {
	cluster *cluster

	mutex   sync.Mutex // Guards the fields below.
	entries map[bucketKey]*list.Element
	// Of sessionEntry, the one used longest ago first.
	order      list.List
	bases      map[bucketKey]*saveBase
	basesBytes int
}

type sessionEntry struct {
	key     bucketKey
	context CausalContext
}

func newSession(cluster *cluster) *Session {
	return &Session{cluster: cluster, entries: map[bucketKey]*list.Element{}, bases: map[bucketKey]*saveBase{}}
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
		s.dropBase(key)
	}
	s.entries[key] = s.order.PushBack(sessionEntry{key, context})
	if len(s.entries) > contextsMax {
		oldest := s.order.Remove(s.order.Front()).(sessionEntry).key
		delete(s.entries, oldest)
		s.dropBase(oldest)
	}
}

func (s *Session) recallBase(key bucketKey) *saveBase {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.bases[key]
}

// rememberBase follows remember, in a bucket that may merge edits.
func (s *Session) rememberBase(key bucketKey, base *saveBase) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.entries[key] == nil {
		return
	}
	s.dropBase(key)
	s.bases[key] = base
	s.basesBytes += base.sizeBytes
	for entry := s.order.Front(); s.basesBytes > basesBytesMax; entry = entry.Next() {
		s.dropBase(entry.Value.(sessionEntry).key)
	}
}

func (s *Session) dropBase(key bucketKey) {
	if base := s.bases[key]; base != nil {
		s.basesBytes -= base.sizeBytes
		delete(s.bases, key)
	}
}
