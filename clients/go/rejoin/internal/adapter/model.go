// The script's model as a struct, and the steps that edit it.

package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"rejoin.example/rejoin.git/clients/go/rejoin"
)

type model struct {
	Title   string      `json:"title"`
	Size    int         `json:"size"`
	Balance int         `json:"balance"`
	Address address     `json:"address"`
	Billing *address    `json:"billing,omitempty"`
	Slots   []time.Time `json:"slots"`
	Items   []item      `json:"items"`
	Log     []logEntry  `json:"log"`
}

// UnmarshalJSON gives the balance its default.
func (m *model) UnmarshalJSON(document []byte) error {
	type fields model
	*m = model{Balance: 100}
	return json.Unmarshal(document, (*fields)(m))
}

type address struct {
	City string `json:"city"`
	Zip  string `json:"zip"`
}

type item struct {
	ID   int64      `json:"id"`
	Name string     `json:"name"`
	At   *time.Time `json:"at,omitempty"`
}

type logEntry struct {
	Text string    `json:"text"`
	At   time.Time `json:"at"`
}

type openModel struct {
	*rejoin.Document[*model]
	kept, copied *model
}

func keepModel(name string, opened *rejoin.Document[*model], err error) reply {
	if err != nil {
		return outcome(nil, err)
	}
	copied := *opened.Value
	copied.Slots, copied.Items, copied.Log = slices.Clone(copied.Slots), slices.Clone(copied.Items), slices.Clone(copied.Log)
	documents.Store(name, &openModel{opened, opened.Value, &copied})
	return ofDocument(opened)
}

func (d *openModel) edit(r request) reply {
	if r.Kept {
		d.Value = d.kept
	}
	target := d.Value
	if r.Method == "save_copy" {
		target = d.copied
	}
	for _, step := range r.Steps {
		if err := target.take(step); err != nil {
			return outcome(nil, err)
		}
	}
	var err error
	switch r.Method {
	case "dump":
		dump, err := d.Dump()
		return outcome(reply{"dump": string(dump)}, err)
	case "save_copy":
		err = d.SaveCopy(ctx, target, writeOptions(r)...)
	default:
		err = d.Save(ctx, writeOptions(r)...)
	}
	return outcome(ofDocument(d.Document), err)
}

// take relies on a step having at most one number and one text after its name.
func (m *model) take(step []json.RawMessage) error {
	var name, text string
	var number int64
	if err := json.Unmarshal(step[0], &name); err != nil {
		return err
	}
	for _, argument := range step[1:] {
		if json.Unmarshal(argument, &number) != nil && json.Unmarshal(argument, &text) != nil {
			return fmt.Errorf("%s has the argument %s", name, argument)
		}
	}
	switch index := int(number); name {
	case "set_title":
		m.Title = text
	case "set_size":
		m.Size = index
	case "add_balance":
		m.Balance += index
	case "set_city":
		m.Address.City = text
	case "set_zip":
		m.Address.Zip = text
	case "bill_city":
		m.Billing = &address{City: text}
	case "bill_zip":
		m.Billing = &address{Zip: text}
	case "remove_slot":
		m.Slots = slices.Delete(m.Slots, index, index+1)
	case "remove_item":
		m.Items = slices.Delete(m.Items, index, index+1)
	case "remove_log":
		m.Log = slices.Delete(m.Log, index, index+1)
	case "rename_item":
		m.Items[index].Name = text
	case "rename_log":
		m.Log[index].Text = text
	case "add_item":
		m.Items = append(m.Items, item{ID: number, Name: text})
	case "append_log":
		m.Log = append(m.Log, logEntry{text, time.Now()})
	default:
		return fmt.Errorf("there is no step %s", name)
	}
	return nil
}
