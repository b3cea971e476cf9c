package rejoin

import (
	"slices"
	"testing"
)

func TestFirstAttemptsFollowTheCopiesThatWinForAWhile(t *testing.T) {
	var l lanes
	chosen := []int{l.choose(true, noLane), l.choose(false, noLane), l.choose(false, 0)}
	for range 4 {
		l.onSuccess(1, true)
	}
	for range 11 {
		chosen = append(chosen, l.choose(true, noLane))
	}
	if wanted := slices.Concat([]int{noLane, 0, 1}, slices.Repeat([]int{1}, 10), []int{noLane}); !slices.Equal(chosen, wanted) {
		t.Errorf("got %v, want %v", chosen, wanted)
	}
}
