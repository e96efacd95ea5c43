// Package collection implements the collections of an entity: ordered maps from keys to JSON values, with one row for
// each entry. It has no clock, goroutine or network, and also compiles for wasip1.
//
// A turn works on a View, which has the entries that were read so far and buffers the writes. A compiled-in kind fills
// it on demand. A service gets a copy with each call, and asks for what that lacks (call.go). The writes of a turn
// that commits go to the Store, which turns them into rows. undo.go explains the history, and task.go the operations
// that take more than one record.
package collection

import (
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// LimitError says which limit a turn exceeds, and what to do instead.
type LimitError string

func (e LimitError) Error() string { return string(e) }

// IsLimit reports whether an error is a LimitError.
func IsLimit(err error) bool {
	_, ok := errors.AsType[LimitError](err)
	return ok
}

var errReadsTooMuch = LimitError(fmt.Sprintf("the turn reads more than %d entries or 4 MiB of its collections: read "+
	"them in pages, with one command for each", contract.MaxTurnReads))

// ErrMissing is the error of a read for which a request lacks the entries. View.Needs asks for them.
var ErrMissing = errors.New("the request lacks entries that the turn reads")

// View is the collections of an entity as its turns see them.
type View struct {
	// Needs has an element for each read that has returned ErrMissing.
	Needs []contract.Need

	store       *Store // nil in a service
	collections map[string]*partial
	replaced    []replacedWrite // one for each write since the last Commit or Rollback

	reads, ranges, bytes int // that were fetched; in a service, the bytes of Needs
}

// replacedWrite is the write that a key had before another, if any.
type replacedWrite struct {
	contract.Write
	exists bool
}

// NewView returns a view that reads a store on demand, within the limits of one turn.
func NewView(s *Store) *View { return &View{store: s, collections: map[string]*partial{}} }

// ViewOf returns the view of a service that has received these collections.
func ViewOf(received map[string]*contract.Collection) *View {
	v := NewView(nil)
	for name, c := range received { // unordered: a map again
		if c == nil {
			continue
		}
		p := newPartial(c.Count)
		for _, e := range c.Entries {
			p.learn(e.Key, e.Value)
		}
		for _, key := range c.Absent {
			p.learn(key, nil)
		}
		for _, r := range c.Ranges {
			p.cover(r)
		}
		v.collections[name] = p
	}
	return v
}

func (v *View) collection(name string) *partial {
	p := v.collections[name]
	if p == nil {
		count := 0
		if v.store != nil {
			count = v.store.Catalog.count(name)
		}
		p = newPartial(count)
		v.collections[name] = p
	}
	return p
}

// Get returns one value for each key, which is nil if there is no such entry.
func (v *View) Get(name string, keys []string) ([][]byte, error) {
	p := v.collection(name)
	var missing []string
	for _, key := range keys {
		if _, written := p.written[key]; !written && contract.IsKey(key) && !p.knows(key) {
			missing = append(missing, key)
		}
	}
	if err := v.requireKeys(name, missing); err != nil {
		return nil, err
	}
	values := make([][]byte, len(keys))
	for i, key := range keys {
		values[i] = p.value(key)
	}
	return values, nil
}

// Count returns the number of entries.
func (v *View) Count(name string) (int, error) {
	p := v.collection(name)
	if err := v.requireKeys(name, p.settle()); err != nil {
		return 0, err
	}
	p.settle()
	return p.count + p.added, nil
}

// Range returns the entries that n describes. n has no Keys.
func (v *View) Range(n contract.Need) ([]contract.Item, error) {
	p := v.collection(n.Collection)
	for {
		items, missing := p.scan(n)
		if missing.Limit == 0 {
			return items, nil
		}
		if err := v.require(missing); err != nil {
			return nil, err
		}
	}
}

// Write sets or deletes an entry.
func (v *View) Write(w contract.Write) {
	p, value := v.collection(w.Collection), w.Value
	before := replacedWrite{Write: w}
	before.Value, before.exists = p.written[w.Key]
	v.replaced = append(v.replaced, before)
	p.setWrite(w.Key, value, true)
}

// Pending returns the number of calls of Write since the last Commit or Rollback. v may be nil.
func (v *View) Pending() int {
	if v == nil {
		return 0
	}
	return len(v.replaced)
}

// NeedBytes estimates the size of Needs in an answer. v may be nil.
func (v *View) NeedBytes() int {
	if v == nil {
		return 0
	}
	return v.bytes
}

// Commit returns the pending writes, sorted and distinct. Later reads still see them. v may be nil.
func (v *View) Commit() []contract.Write {
	if v.Pending() == 0 {
		return nil
	}
	writes := make([]contract.Write, len(v.replaced))
	for i, r := range v.replaced {
		writes[i] = r.Write
		writes[i].Value = v.collections[r.Collection].written[r.Key]
	}
	v.replaced = nil
	return Latest(writes)
}

// Rollback undoes the pending writes. v may be nil.
func (v *View) Rollback() {
	if v.Pending() == 0 {
		return
	}
	for _, r := range slices.Backward(v.replaced) {
		v.collections[r.Collection].setWrite(r.Key, r.Value, r.exists)
	}
	v.replaced = nil
}

// Latest sorts writes in place, and returns the last one of each key.
func Latest(writes []contract.Write) []contract.Write {
	slices.Reverse(writes)
	slices.SortStableFunc(writes, contract.Write.Compare)
	return slices.CompactFunc(writes, func(a, b contract.Write) bool { return a.Compare(b) == 0 })
}

func (v *View) requireKeys(name string, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	slices.Sort(keys)
	return v.require(contract.Need{Collection: name, Keys: slices.Compact(keys)})
}

// require adds stored entries to the view. Keys must be sorted, distinct, and not known yet.
func (v *View) require(n contract.Need) error {
	if v.store == nil {
		v.Needs, v.bytes = append(v.Needs, n), v.bytes+len(n.From)+len(n.To)
		for _, key := range n.Keys {
			v.bytes += len(key) + len(`"",`)
		}
		return ErrMissing
	}
	if n.Keys == nil {
		v.ranges++
	}
	if v.reads+len(n.Keys) > contract.MaxTurnReads || v.ranges > contract.MaxTurnReads {
		return errReadsTooMuch
	}
	n.Limit = min(n.Limit, contract.MaxTurnReads+1)
	items, more, err := v.store.Read(n, contract.MaxTurnBytes+1)
	if err != nil {
		return err
	}
	p := v.collection(n.Collection)
	learn := func(key string, value []byte) {
		if _, known := p.stored[key]; !known {
			p.learn(key, value)
			v.reads, v.bytes = v.reads+1, v.bytes+len(key)+len(value)
		}
	}
	for _, item := range items {
		learn(item.Key, item.Value)
	}
	for _, key := range n.Keys {
		learn(key, nil)
	}
	switch {
	case v.reads > contract.MaxTurnReads || v.bytes > contract.MaxTurnBytes || more && n.Keys != nil:
		return errReadsTooMuch
	case n.Keys != nil:
		return nil
	case more && n.Reverse:
		n.From = items[len(items)-1].Key
	case more:
		n.To = items[len(items)-1].Key + "\x00"
	}
	p.cover(n.KeyRange)
	return nil
}
