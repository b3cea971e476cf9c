// What a save makes of the stored document, for types that lose or add something.

package rejoin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestAPatchChangesOnlyWhatWasEdited(t *testing.T) {
	const byID, set = `{"by":"id"}`, `"set"`
	const log, logSeen = `[{"t":"a","u":1},{"t":"b","u":2}]`, `[{"t":"a"},{"t":"b"}]`
	const items, itemsSeen = `[{"id":1,"u":1},{"id":2,"u":2}]`, `[{"id":1},{"id":2}]`
	for name, c := range map[string]struct{ layout, stored, seen, edited, wanted string }{
		"space and escapes":     {"", `{ "\u0061" : [ 1.0 , "]\\" ] , "b" : 1 }`, `{"a":[1,"]\\"],"b":1}`, `{"a":[1,"]\\",2],"b":1}`, `{"\u0061":[1.0,"]\\",2],"b":1}`},
		"filled-in object":      {"", `{"a":null}`, `{"a":{"x":"","y":""}}`, `{"a":{"x":"1","y":""}}`, `{"a":{"x":"1"}}`},
		"removed default":       {"", `{"b":1}`, `{"a":{"x":1}}`, `{"a":{}}`, `{"b":1}`},
		"omitted object":        {"", `{"a":{"x":0,"u":1}}`, `{}`, `{"a":{"x":1}}`, `{"a":{"x":1,"u":1}}`},
		"name in another case":  {"", `{"title":"a"}`, `{"Title":"a"}`, `{"Title":"b"}`, `{"title":"b"}`},
		"two cases in a map":    {"", `{"a":1.0}`, `{"a":1}`, `{"A":2,"a":1}`, `{"a":1.0,"A":2}`},
		"nil slice":             {`{"each":"set"}`, `{"a":[1]}`, `{"a":[1]}`, `{"a":null}`, `{"a":[]}`},
		"move":                  {"", log, logSeen, `[{"t":"b"},{"t":"a"}]`, `[{"t":"b","u":2},{"t":"a","u":1}]`},
		"insertion":             {"", log, logSeen, `[{"t":"a"},{"t":"c"},{"t":"b"}]`, `[{"t":"a","u":1},{"t":"c"},{"t":"b","u":2}]`},
		"removal and change":    {"", log, logSeen, `[{"t":"B"}]`, "UNCLEAR_EDIT"},
		"the same, not altered": {"", `[{"u":1,"t":"a"},{"t":"b"}]`, `[{"t":"a","u":1},{"t":"b"}]`, `[{"t":"B"}]`, `[{"t":"B"}]`},
		"the same, by id":       {byID, items, itemsSeen, `[{"id":2,"t":"B"}]`, `[{"id":2,"u":2,"t":"B"}]`},
		"replacement by id":     {byID, items, itemsSeen, `[{"id":1},{"id":3}]`, `[{"id":1,"u":1},{"id":3}]`},
		"replacement in a set":  {set, log, logSeen, `[{"t":"a"},{"t":"c"}]`, `[{"t":"a","u":1},{"t":"c"}]`},
		"one of two alike":      {"", `[{"t":"a","u":1},{"t":"a","u":2}]`, `[{"t":"a"},{"t":"a"}]`, `[{"t":"b"},{"t":"a"}]`, `[{"t":"b","u":1},{"t":"a","u":2}]`},
		"removal of such a one": {"", `[{"t":"a","u":1},{"t":"a","u":2}]`, `[{"t":"a"},{"t":"a"}]`, `[{"t":"a"}]`, "UNCLEAR_EDIT"},
		"move and change":       {"", log, logSeen, `[{"t":"b","d":1},{"t":"a","d":1}]`, `[{"t":"b","u":2,"d":1},{"t":"a","u":1,"d":1}]`},
		"one shared value":      {"", `[{"n":"a","r":1,"u":1},{"n":"b","r":2,"u":2}]`, `[{"n":"a","r":1},{"n":"b","r":2}]`, `[{"n":"b","r":2},{"n":"c","r":1}]`, "UNCLEAR_EDIT"},
		"the same, none hidden": {"", `[{"n":"a","r":1.0},{"n":"b","r":2}]`, `[{"n":"a","r":1},{"n":"b","r":2}]`, `[{"n":"b","r":2},{"n":"c","r":1}]`, `[{"n":"b","r":2},{"n":"c","r":1.0}]`},
		"filtered":              {"", `[1,"x",2]`, `[1,2]`, `[2,3]`, `["x",2,3]`},
		"rewritten":             {"", `["A","B"]`, `["a","b"]`, `["b"]`, `["B"]`},
		"sorted 64-bit ids":     {set, `[9007199254740993,9007199254740992]`, `[9007199254740992,9007199254740993]`, `[9007199254740993]`, `[9007199254740993]`},
		"sorted and rounded":    {set, `[2.26,1.14]`, `[1.1,2.3]`, `[2.3]`, "UNCLEAR_EDIT"},
		"the same, appending":   {set, `[2.26,1.14]`, `[1.1,2.3]`, `[1.1,2.3,3]`, `[2.26,1.14,3]`},
	} {
		t.Run(name, func(t *testing.T) {
			expect(t, c.wanted)(new(doubts).patch(jsonText(c.stored), jsonText(c.seen), jsonText(c.edited), parseLayout(c.layout), nil))
		})
	}
}

// lossyCodec is what a type may do to a document by reading and writing it.
type lossyCodec struct{ drops, fills, respells, rounds, omits, sorts, filters bool }

func (c lossyCodec) read(stored any) any {
	switch value := stored.(type) {
	case object:
		seen := object{}
		for name, field := range value {
			if !(c.drops && name == "unknown" || c.omits && field == "") {
				seen[name] = c.read(field)
			}
		}
		if c.fills && seen["size"] == nil {
			seen["size"] = json.Number("7")
		}
		return seen
	case []any:
		seen := []any{}
		for _, item := range value {
			if fields, _ := item.(object); !c.filters || fields["hidden"] == nil {
				seen = append(seen, c.read(item))
			}
		}
		if c.sorts {
			slices.SortFunc(seen, func(one, other any) int { return cmp.Compare(identityOf(one), identityOf(other)) })
		}
		return seen
	case string:
		if instant, err := time.Parse(time.RFC3339, value); err == nil && c.respells {
			return instant.UTC().Format(time.RFC3339Nano)
		}
	case json.Number:
		if number, _ := value.Float64(); c.rounds {
			return json.Number(fmt.Sprint(math.Round(number*100) / 100))
		}
	}
	return stored
}

// identityOf is the same for a generated item and for what any codec makes of it.
func identityOf(item any) string {
	if fields, isObject := item.(object); isObject {
		return fields["id"].(string)
	}
	return lossyCodec{respells: true}.read(item).(string)
}

func generateDocument(random *rand.Rand, depth int) object {
	instant := func() any {
		return time.Unix(random.Int64N(1<<31), 0).In(time.FixedZone("", 3600)).Format("2006-01-02T15:04:05.000Z07:00")
	}
	document := object{"id": fmt.Sprint("id", random.Uint64())}
	for _, name := range []string{"unknown", "note", "size", "at", "hidden", "slots", "child", "items"} {
		switch {
		case random.IntN(3) == 0:
		case name == "unknown" || name == "note" || name == "hidden" && random.IntN(3) == 0:
			document[name] = []string{"", "a", "b"}[random.IntN(3)]
		case name == "size":
			document[name] = json.Number([]string{"7", "1.0", "0.12345678901234567890", "9007199254740993"}[random.IntN(4)])
		case name == "at":
			document[name] = instant()
		case name == "slots":
			document[name] = []any{instant(), instant(), instant()}
		case name == "child" && depth > 0:
			document[name] = generateDocument(random, depth-1)
		case name == "items" && depth > 0:
			items := []any{}
			for range random.IntN(5) {
				items = append(items, generateDocument(random, depth-1))
			}
			document[name] = items
		}
	}
	return document
}

// editBoth makes one edit in what the codec has shown, and the same one in the stored document.
func editBoth(random *rand.Rand, stored, seen object) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(seen)), func(name string) bool { return name == "id" })
	if len(names) == 0 {
		return
	}
	name := names[random.IntN(len(names))]
	switch value := seen[name].(type) {
	case object:
		editBoth(random, stored[name].(object), value)
	case []any:
		items, index := stored[name].([]any), random.IntN(len(value)+1)
		if index == len(value) {
			stored[name], seen[name] = append(items, object{"id": "new"}), append(value, object{"id": "new"})
			return
		}
		origin := slices.IndexFunc(items, func(item any) bool { return identityOf(item) == identityOf(value[index]) })
		if fields, isObject := value[index].(object); isObject && random.IntN(3) > 0 {
			editBoth(random, items[origin].(object), fields)
		} else {
			stored[name], seen[name] = slices.Delete(items, origin, origin+1), slices.Delete(value, index, index+1)
		}
	default:
		if stored[name], seen[name] = "edited", "edited"; random.IntN(3) == 0 {
			delete(stored, name)
			delete(seen, name)
		}
	}
}

func TestOneEditChangesOneStoredPathUnderAnyLossyCodec(t *testing.T) {
	seed, err := strconv.ParseUint(os.Getenv("REJOIN_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	random := rand.New(rand.NewPCG(seed, 0))
	flip := func() bool { return random.IntN(2) == 0 }
	text := func(value any) jsonText {
		encoded, err := encodeDocument(value)
		must(t, err)
		return textOf(encoded)
	}
	layouts := []layout{{}, parseLayout(`{"fields":{"slots":"set","items":{"by":"id"}}}`)}
	unclear := 0
	for round := range 5000 {
		codec := lossyCodec{flip(), flip(), flip(), flip(), flip(), flip(), flip()}
		document := generateDocument(random, 2)
		value := codec.read(document).(object)
		stored, seen := text(document), text(value)
		editBoth(random, document, value)
		to, err := new(doubts).patch(stored, seen, text(value), layouts[round%2], nil)
		// A default can make an item look like one that was filtered out.
		if Reason(err) == "UNCLEAR_EDIT" && codec.fills && codec.filters && unclear < 50 {
			unclear++
		} else if err != nil || to.canonical() != text(document).canonical() {
			t.Fatalf("REJOIN_SEED=%d, %+v: %v\nstored %s\nseen   %s\nedited %s\ngot    %s", seed, codec, err, stored, seen, text(value), to)
		}
	}
}

func TestALongListIsPairedAlthoughEveryItemHasMoved(t *testing.T) {
	var stored, seen []string
	for number := range 50_000 {
		stored, seen = append(stored, fmt.Sprintf(`{"n":%d,"u":1}`, number)), append(seen, fmt.Sprintf(`{"n":%d}`, number))
	}
	list := func(items []string) jsonText { return jsonText("[" + strings.Join(items, ",") + "]") }
	edited := list(seen[1:])
	slices.Reverse(seen)
	to, err := new(doubts).patch(list(stored), list(seen), edited, layout{}, nil)
	expect(t, "true")(to == list(stored[1:]), err)
}

type retrying struct {
	Retry  *struct{ Max, Wait int } `json:"retry"`
	Cart   map[string]int           `json:"cart,omitempty"`
	Slots  map[time.Time]int        `json:"slots,omitempty"`
	People map[string]struct{}      `json:"people,omitempty"`
	Count  int                      `json:"count"`
}

func (r *retrying) UnmarshalJSON(text []byte) error {
	type plain retrying
	err := json.Unmarshal(text, (*plain)(r))
	if r.Retry == nil {
		r.Retry = &struct{ Max, Wait int }{3, 100}
	}
	return err
}

func TestGuessesAreReadBack(t *testing.T) {
	nine := time.Date(2026, 1, 1, 9, 0, 0, 0, time.UTC)
	slots := `{"slots":{"2026-01-01T09:00:00.000Z":1,"2026-01-02T09:00:00Z":2}}`
	for _, c := range []struct {
		stored, wanted jsonText
		edit           func(*retrying)
	}{
		{`{}`, `{"retry":{"Max":5,"Wait":100}}`, func(r *retrying) { r.Retry.Max = 5 }},
		{`{"cart":{"milk":1}}`, `{"cart":{}}`, func(r *retrying) { delete(r.Cart, "milk") }},
		{`{"people":{"a":{"age":1},"b":{}}}`, `{"people":{"b":{}}}`, func(r *retrying) { delete(r.People, "a") }},
		{jsonText(slots), `{"slots":{"2026-01-02T09:00:00Z":2}}`, func(r *retrying) { delete(r.Slots, nine) }},
		{jsonText(slots), jsonText(strings.Replace(slots, ":1", ":7", 1)), func(r *retrying) { r.Slots[nine] = 7 }},
		{`{"legacy":0}`, `{"legacy":0,"count":5}`, func(r *retrying) { r.Count = 5 }},
	} {
		values, seen, _ := readAs[retrying]([][]byte{[]byte(c.stored)})
		c.edit(&values[0])
		edited, _ := encodeDocument(&values[0])
		expect(t, string(c.wanted))(withChanges[retrying](c.stored, textOf(seen[0]), textOf(edited), layout{}))
	}
}

func TestANilMapLosesOnlyItsMembers(t *testing.T) {
	type Counts struct {
		M map[string]int `json:"m"`
	}
	type document struct {
		Counts
		Rows    []*Counts
		Nested  map[string]map[string]int
		Pointer *Counts
		Any     any
	}
	rowsByID := parseLayout(`{"fields":{"Rows":{"by":"id"}}}`)
	for _, c := range []struct {
		stored, wanted jsonText
		edit           func(*document)
	}{
		{`{"m":{"a":1}}`, `{"m":{}}`, func(d *document) { d.M = nil }},
		{`{"Rows":[{"m":{"a":1}}]}`, `{"Rows":[{"m":{}}]}`, func(d *document) { d.Rows[0].M = nil }},
		{`{"Nested":{"x":{"a":1}}}`, `{"Nested":{"x":{}}}`, func(d *document) { d.Nested["x"] = nil }},
		{`{"Pointer":{"m":{"a":1}}}`, `{"Pointer":null}`, func(d *document) { d.Pointer = nil }},
		{`{"Any":{"a":1}}`, `{"Any":null}`, func(d *document) { d.Any = nil }},
	} {
		values, seen, _ := readAs[document]([][]byte{[]byte(c.stored)})
		c.edit(&values[0])
		edited, _ := encodeDocument(&values[0])
		expect(t, string(c.wanted))(withChanges[document](c.stored, textOf(seen[0]), textOf(edited), rowsByID))
	}
}
