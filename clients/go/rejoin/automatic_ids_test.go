package rejoin

import "testing"

func TestAnIDStaysInDoubtHoweverManyFollow(t *testing.T) {
	ids := &idSource{maker: newMaker(), doubted: map[string]bool{}}
	first := ids.next()
	expect(t, "false")(ids.isRepeat(first), nil)
	ids.doubt(first)
	for range 10_000 {
		ids.doubt(ids.next())
	}
	expect(t, "true")(ids.isRepeat(first), nil)
	expect(t, "false")(ids.isRepeat(ids.next()) || ids.isRepeat([]byte("order-1")), nil)
}
