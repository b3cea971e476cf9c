// Checks the parts of a save that the type may not read as the application wrote them.
//
// Invariant: a save without such parts is not decoded, and each round retracts a guess for good, so the rounds end.

package rejoin

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// treePath has the names and indexes that lead to a part of a document.
type treePath []any

// doubts collects what a patch was not sure of.
type doubts struct {
	// The application's type.
	root    reflect.Type
	guesses []treePath
	wrong   map[string]bool
	moves   moves
}

// withChanges returns the "to" of a save whose "from" is stored. It fails with UNCLEAR_EDIT.
func withChanges[T any](stored, seen, edited jsonText, l layout) (jsonText, error) {
	d := &doubts{root: reflect.TypeFor[T](), wrong: map[string]bool{}, moves: moves{document: shownPart{stored, seen}, layout: l}}
	for {
		d.guesses = nil
		to, err := d.patch(stored, seen, edited, l, nil)
		if err != nil || len(d.guesses) == 0 {
			return to, err
		}
		found, wanted, before := shownAs[T]([]byte(to)), shownAs[T]([]byte(edited)), treeOf(seen)
		written := treeOf(edited)
		wrong := slices.DeleteFunc(d.guesses, func(path treePath) bool {
			// A type may tidy what it reads, but then the change must still have had an effect.
			return path.agrees(found, written) || path.agrees(found, wanted) && (d.wrong[path.String()] || !path.agrees(found, before))
		})
		if len(wrong) == 0 {
			return to, nil
		}
		if !slices.ContainsFunc(wrong, func(path treePath) bool { return !d.wrong[path.String()] }) {
			return absent, refused("UNCLEAR_EDIT", fmt.Sprintf(
				"%s would not be read back as it was changed, because the type respells what is stored; change it in a document that is opened without a type", wrong[0]))
		}
		for _, path := range wrong {
			d.wrong[path.String()] = true
		}
	}
}

// mayGuess has this part read back, and returns false if a guess for it has proved wrong before.
func (d *doubts) mayGuess(path treePath) bool {
	d.guesses = append(d.guesses, path)
	return !d.wrong[path.String()]
}

// shownAs is the tree of a document after decoding and encoding, or nil if a T cannot hold it.
func shownAs[T any](document []byte) any {
	// The document is our own trial, and an UnmarshalJSON may panic on a field that it lacks.
	defer func() { _ = recover() }()
	_, seen, err := readAs[T]([][]byte{document})
	if err != nil {
		return nil
	}
	return treeOf(textOf(seen[0]))
}

func treeOf(text jsonText) any {
	tree, _ := decodeDocument[any]([]byte(text)) // It is valid JSON.
	return tree
}

func (p treePath) with(step any) treePath {
	return append(slices.Clip(p), step)
}

func (p treePath) agrees(one, other any) bool {
	part, isInOne := p.in(one)
	otherPart, isInOther := p.in(other)
	return one != nil && isInOne == isInOther && reflect.DeepEqual(part, otherPart)
}

func (p treePath) in(tree any) (part any, isThere bool) {
	for _, step := range p {
		fields, _ := tree.(map[string]any)
		items, _ := tree.([]any)
		if index, isIndex := step.(int); !isIndex {
			tree, isThere = fields[step.(string)]
		} else if isThere = index < len(items); isThere {
			tree = items[index]
		}
		if !isThere {
			return nil, false
		}
	}
	return tree, true
}

func (p treePath) String() string {
	var text strings.Builder
	text.WriteString("$")
	for _, step := range p {
		if index, isIndex := step.(int); isIndex {
			fmt.Fprintf(&text, "[%d]", index)
		} else {
			fmt.Fprintf(&text, ".%s", step)
		}
	}
	return text.String()
}
