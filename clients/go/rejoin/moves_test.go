// Items that move between lists: the table of clients/conformance/moves.json, which all clients share.

package rejoin

import (
	"encoding/json"
	"os"
	"testing"
)

// boardPart has every field of the table but "hours", and writes only those that are set.
type boardPart struct {
	ID       int                               `json:"id,omitempty"`
	Name     string                            `json:"name,omitempty"`
	Todo     *[]boardPart                      `json:"todo,omitempty"`
	Done     *[]boardPart                      `json:"done,omitempty"`
	Children *[]boardPart                      `json:"children,omitempty"`
	Columns  *[]boardPart                      `json:"columns,omitempty"`
	Cards    *[]boardPart                      `json:"cards,omitempty"`
	Boards   map[string]map[string][]boardPart `json:"boards,omitempty"`
	Other    *[]boardPart                      `json:"other,omitempty"`
	Plain    *[]boardPart                      `json:"plain,omitempty"`
}

func TestHiddenFieldsFollowAnItemWithinItsMovableLists(t *testing.T) {
	var table struct {
		Layout json.RawMessage
		Cases  []struct {
			Name                  string
			Stored, Edited, Saved json.RawMessage
		}
	}
	file, err := os.ReadFile("../../conformance/moves.json")
	must(t, err)
	must(t, json.Unmarshal(file, &table))
	if len(table.Cases) == 0 {
		t.Fatal("the table has no cases")
	}
	for _, c := range table.Cases {
		t.Run(c.Name, func(t *testing.T) {
			_, written, err := readAs[boardPart]([][]byte{c.Stored, c.Edited})
			must(t, err)
			to, err := withChanges[boardPart](textOf(c.Stored), textOf(written[0]), textOf(written[1]), parseLayout(string(table.Layout)))
			expect(t, string(textOf(c.Saved).canonical()))(to.canonical(), err)
		})
	}
}

func TestEachPlaceOfAMovableListHasItsLayout(t *testing.T) {
	l := parseLayout(`{"fields":{"movable":{"movable":"tags"},"list":{"movable":"tags","list":"set"}},
		"others":{"movable":"tree","list":{"by":"id","items":{"each":{"movable":"tree"}}}}}`)
	expect(t, "true")(l.field("movable").isSet() && l.field("list").isList(), nil)
	expect(t, "7")(l.field("a").items().field("b").items().field("c").idOf(`{"id":7}`), nil)
}
