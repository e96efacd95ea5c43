package collection

import (
	"slices"
	"sort"

	"github.com/google/btree"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// partial is the known part of one collection, and the writes to it. A nil value is an absent entry.
type partial struct {
	count   int                 // of the stored entries
	stored  map[string][]byte   // what was read
	ranges  []contract.KeyRange // of which stored has all entries; in order, and apart
	written map[string][]byte

	// added is by how much the writes raise the count, apart from those of the keys in blind, whose stored entries
	// were not known when they were written.
	added int
	blind map[string]bool

	// The keys that have a value, and those whose write is a deletion. Both are nil until the first scan.
	live, deleted *btree.BTreeG[string]
}

func newPartial(count int) *partial {
	p := &partial{count: count, stored: map[string][]byte{}, written: map[string][]byte{}, blind: map[string]bool{}}
	if count == 0 {
		p.ranges = []contract.KeyRange{{}}
	}
	return p
}

// knows reports whether the stored entry of a key, or its absence, is known.
func (p *partial) knows(key string) bool {
	if _, known := p.stored[key]; known {
		return true
	}
	i := sort.Search(len(p.ranges), func(i int) bool { return p.ranges[i].From > key })
	return i > 0 && p.ranges[i-1].Contains(key)
}

func (p *partial) value(key string) []byte {
	if value, written := p.written[key]; written {
		return value
	}
	return p.stored[key]
}

func (p *partial) learn(key string, value []byte) {
	p.stored[key] = value
	p.index(key)
}

// cover records that all entries of a range were learnt.
func (p *partial) cover(r contract.KeyRange) {
	if !r.Contains(r.From) {
		return
	}
	i := sort.Search(len(p.ranges), func(i int) bool { return p.ranges[i].To == "" || p.ranges[i].To >= r.From })
	j := sort.Search(len(p.ranges), func(j int) bool { return r.To != "" && p.ranges[j].From > r.To })
	if i < j {
		r.From = min(r.From, p.ranges[i].From)
		if endsBefore(r, p.ranges[j-1]) {
			r.To = p.ranges[j-1].To
		}
	}
	p.ranges = slices.Replace(p.ranges, i, j, r)
}

func endsBefore(a, b contract.KeyRange) bool { return a.To != "" && (b.To == "" || a.To < b.To) }

// setWrite replaces the write of a key, or removes it unless exists is set.
func (p *partial) setWrite(key string, value []byte, exists bool) {
	p.added -= p.effect(key)
	delete(p.blind, key)
	delete(p.written, key)
	if exists {
		p.written[key] = value
		if !p.knows(key) {
			p.blind[key] = true
		}
	}
	p.added += p.effect(key)
	p.index(key)
}

// effect returns what a key contributes to added.
func (p *partial) effect(key string) int {
	switch is, was := p.value(key) != nil, p.stored[key] != nil; {
	case is == was || p.blind[key]:
		return 0
	case is:
		return 1
	}
	return -1
}

// settle counts the blind writes whose stored entries are known by now, and returns the keys of the others.
func (p *partial) settle() (unknown []string) {
	for key := range p.blind { // unordered: the caller sorts them
		if !p.knows(key) {
			unknown = append(unknown, key)
			continue
		}
		delete(p.blind, key)
		p.added += p.effect(key)
	}
	return unknown
}

// index updates live and deleted for a key.
func (p *partial) index(key string) {
	if p.live == nil {
		return
	}
	p.live.Delete(key)
	p.deleted.Delete(key)
	if p.value(key) != nil {
		p.live.ReplaceOrInsert(key)
	} else if _, written := p.written[key]; written {
		p.deleted.ReplaceOrInsert(key)
	}
}

// scan returns the entries of a range as far as they are known. Unless missing.Limit is 0, there may be more.
func (p *partial) scan(n contract.Need) (items []contract.Item, missing contract.Need) {
	if !n.Contains(n.From) {
		return nil, missing
	}
	if p.live == nil {
		p.live, p.deleted = btree.NewOrderedG[string](16), btree.NewOrderedG[string](16)
		for _, keys := range []map[string][]byte{p.stored, p.written} {
			for key := range keys { // unordered: the trees sort them
				p.index(key)
			}
		}
	}
	missing = n
	if known, ok := p.knownStart(n); ok {
		visit(p.live, known, n.Reverse, func(key string) bool {
			items = append(items, contract.Item{Key: key, Value: p.value(key)})
			return len(items) < n.Limit
		})
		switch {
		case len(items) == n.Limit || known == n.KeyRange:
			return items, contract.Need{}
		case n.Reverse:
			missing.To = known.From
		default:
			missing.From = known.To
		}
	}
	missing.Limit -= len(items)
	visit(p.deleted, missing.KeyRange, false, func(string) bool {
		missing.Limit++
		return true
	})
	return items, missing
}

// knownStart returns the part of a range that is covered from where its scan begins.
func (p *partial) knownStart(n contract.Need) (known contract.KeyRange, ok bool) {
	i := sort.Search(len(p.ranges), func(i int) bool {
		if n.Reverse {
			return n.To != "" && p.ranges[i].From >= n.To
		}
		return p.ranges[i].From > n.From
	})
	if i == 0 {
		return known, false
	}
	r, known := p.ranges[i-1], n.KeyRange
	if n.Reverse {
		known.From = max(n.From, r.From)
		return known, !endsBefore(r, known)
	}
	if endsBefore(r, known) {
		known.To = r.To
	}
	return known, r.Contains(n.From)
}

// visit calls each for the keys in a range, until it returns false.
func visit(keys *btree.BTreeG[string], r contract.KeyRange, reverse bool, each func(string) bool) {
	within := func(key string) bool { return key == r.To || r.Contains(key) && each(key) }
	switch {
	case !reverse:
		keys.AscendGreaterOrEqual(r.From, within)
	case r.To == "":
		keys.Descend(within)
	default:
		keys.DescendLessOrEqual(r.To, within)
	}
}
