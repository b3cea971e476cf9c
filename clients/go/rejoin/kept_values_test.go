// What a program may keep of a document's Value while other writers change it.

package rejoin

import (
	"slices"
	"testing"
	"time"
)

type form struct {
	Title   string
	Size    int
	At      time.Time
	Address struct{ City, Zip string }
	Owner   *struct{ Name string }
	Items   []formItem
	cache   int
}

type formItem struct {
	ID   int `json:"id"`
	Name string
	Done bool
}

// shown returns a document without a cluster. Its lists are merged by id.
func shown[T any](t *testing.T, stored string) *Document[T] {
	d := newDocument[T](&Bucket{name: "b"}, "k")
	d.layout = parseLayout(`{"each":{"by":"id"}}`)
	must(t, d.show(newBase(nil, []byte(stored)), true))
	return d
}

// savedAs takes the steps of a save whose answer is the merged document.
func savedAs[T any](t *testing.T, d *Document[T], merged string) {
	t.Helper()
	must(t, d.traces.check())
	d.traces.onSaved()
	must(t, d.show(newBase(nil, []byte(merged)), false))
}

func nextSave[T any](d *Document[T]) (string, error) {
	edited, err := d.encodeValue(false)
	if err != nil {
		return "", err
	}
	save, err := d.prepare(edited, false)
	return string(save.to), err
}

func TestKeptMapsStayCurrentAtEveryDepth(t *testing.T) {
	d := shown[object](t, `{"gone":1,"items":[{"id":1},{"id":2,"more":{"a":1}}]}`)
	kept := d.Value
	item := kept["items"].([]any)[1].(object)
	more := item["more"].(object)
	savedAs(t, d, `{"items":[{"id":3},{"id":4},{"id":2,"more":{"b":2}}]}`)
	d.Value, item["n"], more["c"] = kept, 1, 3
	expect(t, `{"items":[{"id":3},{"id":4},{"id":2,"more":{"b":2,"c":3},"n":1}]}`)(nextSave(d))
}

func TestAMapInTwoPlacesGetsBothContents(t *testing.T) {
	d := shown[object](t, `{"a":{"x":1}}`)
	d.Value["b"] = d.Value["a"]
	savedAs(t, d, `{"a":{"x":2},"b":{"x":3}}`)
	expect(t, "map[a:map[x:2] b:map[x:3]]")(d.Value, nil)
}

func TestKeptPointersAndSlicesStayCurrent(t *testing.T) {
	d := shown[*form](t, `{"Owner":{"Name":"a"},"Items":[{"id":1}]}`)
	kept, owner, items := d.Value, d.Value.Owner, d.Value.Items
	kept.cache = 5
	savedAs(t, d, `{"Size":2,"Owner":{"Name":"b"},"Items":[{"id":1,"Done":true}]}`)
	owner.Name += "c"
	items[0].Name = "tea"
	d.Value, kept.Items = kept, items
	expect(t, `{"Size":2,"Owner":{"Name":"bc"},"Items":[{"id":1,"Done":true,"Name":"tea"}]}`)(nextSave(d))
	expect(t, "5")(kept.cache, nil)
}

func TestAMergeLeavesTheVariableBehindAnOptionalFieldAlone(t *testing.T) {
	d, yes := shown[struct{ Done *bool }](t, `{}`), true
	d.Value.Done = &yes
	savedAs(t, d, `{"Done":false}`)
	expect(t, "[true false]")([]bool{yes, *d.Value.Done}, nil)
}

func TestAStaleCopyIsRefusedAndADeliberateUndoIsNot(t *testing.T) {
	const milk = `{"id":1,"Name":"milk"}`
	const stored = `{"Title":"t","Address":{"City":"Oslo"},"Items":[` + milk + `]}`
	const sized, moved = `{"Title":"t","Size":2}`, `{"Title":"t","Address":{"City":"Oslo","Zip":"1"}}`
	const added, replaced = `{"Title":"t","Items":[` + milk + `,{"id":2,"Name":"jam"}]}`, `{"Title":"t","Items":[{"id":2,"Name":"jam"}]}`
	const done = `{"Title":"t","Items":[{"id":1,"Name":"milk","Done":true}]}`
	tea := formItem{ID: 3, Name: "tea"}
	for name, c := range map[string]struct {
		merged  string
		change  func(value *form, kept form, item formItem)
		isStale bool
	}{
		"struct":               {sized, func(v *form, kept form, _ formItem) { *v = kept; v.Title = "two" }, true},
		"struct with a slice":  {replaced, func(v *form, kept form, _ formItem) { *v = kept }, true},
		"nested struct":        {moved, func(v *form, kept form, _ formItem) { v.Address = kept.Address }, true},
		"item":                 {done, func(v *form, _ form, item formItem) { v.Items[0] = item }, true},
		"slice":                {added, func(v *form, kept form, _ formItem) { v.Items = kept.Items }, true},
		"slice after append":   {added, func(v *form, kept form, _ formItem) { v.Items = append(kept.Items, tea, tea, tea) }, true},
		"write to an old item": {added, func(_ *form, kept form, _ formItem) { kept.Items[0].Done = true }, true},
		"field set back":       {sized, func(v *form, _ form, _ formItem) { v.Size = 0 }, false},
		"nested field":         {moved, func(v *form, _ form, _ formItem) { v.Address.Zip = "" }, false},
		"item set back":        {done, func(v *form, _ form, _ formItem) { v.Items[0].Done = false }, false},
		"item deleted":         {done, func(v *form, _ form, _ formItem) { v.Items = slices.Delete(v.Items, 0, 1) }, false},
		"addition cut off":     {added, func(v *form, _ form, _ formItem) { v.Items = v.Items[:1] }, false},
		"addition filtered":    {added, func(v *form, _ form, _ formItem) { v.Items = []formItem{v.Items[0]} }, false},
		"append":               {added, func(v *form, _ form, _ formItem) { v.Items = append(slices.Clip(v.Items), tea) }, false},
		"new copy":             {added, func(v *form, _ form, _ formItem) { copied := *v; copied.Title = "two"; *v = copied }, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := shown[form](t, stored)
			kept, item := d.Value, d.Value.Items[0]
			savedAs(t, d, stored)
			savedAs(t, d, c.merged)
			must(t, d.show(newBase(nil, []byte(c.merged)), true))
			c.change(&d.Value, kept, item)
			if _, err := nextSave(d); (Reason(err) == "STALE_VALUE") != c.isStale {
				t.Errorf("got %v", err)
			}
			must(t, d.show(newBase(nil, []byte(c.merged)), true))
			expect(t, c.merged)(nextSave(d))
		})
	}
}

func TestAStaleSliceInAMapIsRefused(t *testing.T) {
	d := shown[object](t, `{"tags":["milk"]}`)
	tags := d.Value["tags"].([]any)
	savedAs(t, d, `{"tags":["milk","jam"]}`)
	d.Value["tags"] = append(tags, "tea")
	expect(t, "STALE_VALUE")(nextSave(d))
}

func TestACopyIsSavedAgainWhileNobodyElseWrites(t *testing.T) {
	d := shown[form](t, `{}`)
	kept := d.Value
	kept.At, kept.Items = time.Now(), []formItem{{ID: 1}}
	for _, kept.Title = range []string{"one", "two", "one"} {
		d.Value = kept
		to, err := nextSave(d)
		must(t, err)
		savedAs(t, d, to)
	}
}

func TestAChangeThatReloadHasDiscardedCanBeMadeAgain(t *testing.T) {
	d := shown[form](t, `{"Title":"t"}`)
	d.Value.Title = "mine"
	must(t, d.show(newBase(nil, []byte(`{"Title":"t","Size":1}`)), true))
	d.Value.Title = "mine"
	expect(t, `{"Title":"mine","Size":1}`)(nextSave(d))
}

func TestEditUndoesWhatCannotBeToldFromAStaleCopy(t *testing.T) {
	type settings struct{ Dark bool }
	d := shown[settings](t, `{"Dark":false}`)
	savedAs(t, d, `{"Dark":true}`)
	d.Value.Dark = false
	expect(t, "STALE_VALUE")(nextSave(d))
	expect(t, "STALE_VALUE")(nil, d.Edit(func(*settings) {}))
	d.Value.Dark = true
	must(t, d.Edit(func(value *settings) { value.Dark = false }))
	expect(t, `{"Dark":false}`)(nextSave(d))
}

func TestAChangeToAKeptItemThatMayHaveBeenReplacedIsRefused(t *testing.T) {
	type row struct {
		Name string
		Qty  int
	}
	refusesKeptItem(t, func(value object) func() {
		milk := value["Rows"].([]any)[0].(object)
		return func() { milk["Qty"] = 5 }
	})
	refusesKeptItem(t, func(value struct{ Rows []*row }) func() {
		milk := value.Rows[0]
		return func() { milk.Qty = 5 }
	})
	refusesKeptItem(t, func(value struct{ Rows []row }) func() {
		milk := &value.Rows[0]
		return func() { milk.Qty = 5 }
	})
}

// refusesKeptItem takes a function that keeps the first row, and returns a change of that.
func refusesKeptItem[T any](t *testing.T, keep func(T) func()) {
	t.Helper()
	const jam = `{"Rows":[{"Name":"jam","Qty":1}]}`
	d := shown[T](t, `{"Rows":[{"Name":"milk","Qty":1}]}`)
	d.layout = layout{}
	change := keep(d.Value)
	savedAs(t, d, jam)
	expect(t, jam)(nextSave(d))
	change()
	expect(t, "STALE_VALUE")(nextSave(d))
	must(t, d.show(newBase(nil, []byte(jam)), true))
	expect(t, jam)(nextSave(d))
}
