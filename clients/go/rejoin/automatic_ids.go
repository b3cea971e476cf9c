// Makes request ids for the operations and saves that have none, and tells a repeat with one from a first attempt.
//
// Invariant: an id counts as new only if this process has made it, and has not left a write with it in doubt.

package rejoin

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// With it, a first attempt needs no majority.
	automaticIDPrefix = "auto:"
	// Beyond this, every id that has been made so far counts as one in doubt.
	doubtedIDsMax = 4096
)

var automaticIDs = &idSource{maker: newMaker(), doubted: map[string]bool{}}

type idSource struct {
	mutex sync.RWMutex
	// The end of each id that is made here.
	maker   []byte
	doubted map[string]bool
}

func newMaker() []byte {
	return fmt.Appendf(nil, "%016x", rand.Uint64())
}

func (s *idSource) next() []byte {
	s.mutex.RLock()
	defer s.mutex.RUnlock()
	return fmt.Appendf(nil, "%s%d:%016x%s", automaticIDPrefix, time.Now().UnixMilli(), rand.Uint64(), s.maker)
}

// isRepeat says whether an earlier write with this id may be stored. It is false for an id that an application has chosen.
func (s *idSource) isRepeat(id []byte) bool {
	s.mutex.RLock()
	defer s.mutex.RUnlock()
	return bytes.HasPrefix(id, []byte(automaticIDPrefix)) && (!bytes.HasSuffix(id, s.maker) || s.doubted[string(id)])
}

func (s *idSource) doubt(id []byte) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if bytes.HasSuffix(id, s.maker) {
		s.doubted[string(id)] = true
	}
	if len(s.doubted) > doubtedIDsMax {
		s.maker, s.doubted = newMaker(), map[string]bool{}
	}
}
