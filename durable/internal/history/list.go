package history

import (
	"slices"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/sharding"
)

// The list of saved states is the row h, followed by changes. A full list is far larger than a small state, so saving
// a state adds a change instead of rewriting the list. Anything else that changes the list writes it whole and deletes
// the changes, as does a save once there are too many.

// statesPerChange bounds the changes by the length of the list. A save then writes about that many entries on average.
const statesPerChange = 4

// change is what saving one state has done to the list. Its row is numbered like the state.
type change struct {
	Added   State    `cbor:"0,keyasint"`
	Removed []uint64 `cbor:"1,keyasint,omitempty"` // numbers of states
	Expire  int64    `cbor:"2,keyasint"`           // replaces that of the list
}

func changeKey(number uint64) []byte { return rows.NumberedKey(rows.KeyHistoryChange, number) }

// Load reads the row h or a change, in the order of their keys.
func (h *History) Load(r sharding.Row) error {
	if r.Key[0] == rows.KeyHistoryChange {
		return h.loadChange(r)
	}
	var p stateIndex
	err := rows.Decoder.Unmarshal(r.Value, &p)
	if err == nil {
		h.ensureLineage().index = &p
	}
	return err
}

func (h *History) loadChange(r sharding.Row) error {
	number, err := rows.KeyNumber(r.Key)
	if err != nil {
		return err
	}
	var c change
	if err := rows.Decoder.Unmarshal(r.Value, &c); err != nil {
		return err
	}
	p := h.ensureIndex()
	p.changes = append(p.changes, number)
	if n := len(p.States); n > 0 && p.States[n-1].Number >= number {
		return nil // the list includes it, and the record that deletes it was cut off; see keeper.IsHistory
	}
	p.States = slices.DeleteFunc(p.States, func(s State) bool { return slices.Contains(c.Removed, s.Number) })
	p.States, p.Expire = append(p.States, c.Added), c.Expire
	return nil
}

// writeSave stores the list after its last state was added, and others were removed.
func (p *stateIndex) writeSave(removed []uint64, out *rows.Output) {
	if len(p.changes) >= len(p.States)/statesPerChange {
		p.write(out)
		return
	}
	c := change{Added: p.States[len(p.States)-1], Removed: removed, Expire: p.Expire}
	p.changes = append(p.changes, c.Added.Number)
	out.Rows = append(out.Rows, rows.Put(changeKey(c.Added.Number), c))
}

// write stores the list whole, or deletes it if it is empty.
func (p *stateIndex) write(out *rows.Output) {
	if len(p.States) == 0 {
		p.States, p.Expire = nil, 0
		out.Rows = append(out.Rows, rows.Delete([]byte{rows.KeyHistory}))
	} else {
		out.Rows = append(out.Rows, rows.Put([]byte{rows.KeyHistory}, p))
	}
	for _, number := range p.changes {
		out.Rows = append(out.Rows, rows.Delete(changeKey(number)))
	}
	p.changes = nil
}
