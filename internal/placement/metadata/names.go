package metadata

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/protocol"
)

// In a named type, each name occupies a shard number, so leases, epochs, pins and load work as for any worker type:
//
//	vacant ──put──▶ listed ──delete──▶ deleted ──it has no owner──▶ vacant
//	                  ▲                   │
//	                  └────────put────────┘
//
// A name keeps its number while a worker may hold it, so it is never held under two (I45). Only a listed name that is
// not paused is wanted. Such a shard is granted only to a worker that its rule permits, and an edit that outdates a
// grant begins its stop in the same entry (I46). So a grant that may start has the name's present data.
//
// The number of shards grows with the list, and never shrinks.

// Item is what occupies a number. It is replaced, and never changed.
type Item struct {
	protocol.NamedShard
	Paused  bool `cbor:"8,keyasint,omitempty"`
	Deleted bool `cbor:"9,keyasint,omitempty"` // then it has only a name
}

func (it *Item) listed() bool { return it != nil && !it.Deleted }
func (it *Item) wanted() bool { return it.listed() && !it.Paused }

// Class is the set of the listed names with one selector.
type Class struct {
	Require string
	Wanted  int // how many of them are not paused

	listed int
	parsed selector.Selector
}

// nameIndex is derived from the items, and is not in snapshots.
type nameIndex struct {
	numbers map[string]uint32 // of all items
	lowest  uint32            // no number below it is vacant
	listed  int
	wanted  int
	bytes   int // of the listed names, with their data and loads

	declarations Declarations

	digests []itemDigest // by shard

	classOf []uint8 // by shard: an index into classes
	// The first class has no selector, and those without names are free. Their order differs between servers.
	classes []Class
}

// firstNumbers is the number of shards of a new named type.
const firstNumbers = 16

// Named reports whether the type's shards have names.
func (t *Type) Named() bool { return t.items != nil }

func (t *Type) enableNames() {
	t.items = make([]*Item, t.numShards)
	t.names = nameIndex{numbers: map[string]uint32{}, classOf: make([]uint8, t.numShards), classes: make([]Class, 1)}
	t.names.digests = make([]itemDigest, t.numShards)
}

// Item returns what occupies a number, or nil.
func (t *Type) Item(i uint32) *Item {
	if int(i) >= len(t.items) {
		return nil
	}
	return t.items[i]
}

// Items returns the Item of each number. It is nil unless the type is named.
func (t *Type) Items() []*Item { return t.items }

// FindName returns the number of a listed name.
func (t *Type) FindName(name string) (uint32, Result) {
	i, known := t.names.numbers[name]
	switch {
	case !t.Named():
		return 0, t.refuseNames()
	case !known || t.items[i].Deleted:
		return 0, refuse(CodeUnknownShard, "%s has no shard %.253q: drover shard list %[1]s shows the names",
			t.name, name)
	}
	return i, Result{}
}

func (t *Type) refuseNames() Result {
	return refuse(CodeRefused, "the shards of %s have numbers: names need a new type with worker.named = true", t.name)
}

// Label names a shard for people: by its name in quotes, or else by its number.
func (t *Type) Label(i uint32) string {
	if it := t.Item(i); it != nil {
		return strconv.Quote(it.Name)
	}
	return strconv.Itoa(int(i))
}

// Wanted reports whether a shard should have an owner. That is so unless its number is vacant, paused or deleted.
func (t *Type) Wanted(i uint32) bool { return !t.Named() || t.items[i].wanted() }

// NumWanted returns how many shards are Wanted.
func (t *Type) NumWanted() int {
	if t.Named() {
		return t.names.wanted
	}
	return int(t.numShards)
}

// Classes returns the classes by their indices, which an edit may reuse. It is nil unless the type is named.
func (t *Type) Classes() []Class { return t.names.classes }

// ClassOf returns the index of a shard's class. It is 0 for a shard without a rule of its own.
func (t *Type) ClassOf(i uint32) int {
	if !t.Named() {
		return 0
	}
	return int(t.names.classOf[i])
}

// InClass reports whether the node matches the selector of a class.
func (n *Node) InClass(class int) bool { return class == 0 || n.classes&(1<<(class-1)) != 0 }

// Permits reports whether the rule of a shard's name permits the member in a slot.
func (t *Type) Permits(i, slot uint32) bool {
	class := t.ClassOf(i)
	return class == 0 || t.cluster.off.Names.Rule || t.Node(slot).InClass(class)
}

func (t *Type) matchingClasses(labels selector.Labels) (set uint64) {
	for k := 1; k < len(t.names.classes); k++ {
		if t.names.classes[k].parsed.Matches(labels) {
			set |= 1 << (k - 1)
		}
	}
	return set
}

// CheckName refuses an operator's request to put a shard where the rule of its name forbids it.
func (t *Type) CheckName(i, slot uint32) Result {
	if slot == 0 || t.Permits(i, slot) {
		return Result{}
	}
	return refuse(CodeRefused, "worker %s may not have shard %s of %s, because it does not match its require = %q: "+
		"choose another worker, or put the name with another rule", t.cluster.slots[slot].member.Node, t.Label(i),
		t.name, t.items[i].Require)
}

// setItem replaces what occupies a number. Its selector must be valid, and within the limit.
func (t *Type) setItem(i uint32, it *Item) {
	x := &t.names
	if old := t.items[i]; old != nil {
		x.count(i, old, -1)
		delete(x.numbers, old.Name)
	}
	t.items[i], x.classOf[i] = it, 0
	x.digests[i] = digestOf(it)
	if it == nil {
		x.lowest = min(x.lowest, i)
		return
	}
	x.numbers[it.Name], x.classOf[i] = i, t.classFor(it.Require)
	x.count(i, it, 1)
}

func (x *nameIndex) count(i uint32, it *Item, sign int) {
	class := &x.classes[x.classOf[i]]
	if it.listed() {
		x.listed += sign
		x.bytes += sign * it.ListedSize()
		class.listed += sign
	}
	if len(it.Load) > 0 {
		x.declarations.Names += sign
	}
	if it.wanted() {
		x.wanted, class.Wanted = x.wanted+sign, class.Wanted+sign
	}
}

// classFor returns the index of the class with a selector, which it adds if necessary.
func (t *Type) classFor(require string) uint8 {
	x := &t.names
	k := slices.IndexFunc(x.classes, func(c Class) bool { return c.Require == require })
	if k >= 0 {
		return uint8(k)
	}
	k = 1 + slices.IndexFunc(x.classes[1:], func(c Class) bool { return c.listed == 0 })
	if k == 0 {
		k, x.classes = len(x.classes), append(x.classes, Class{})
	}
	parsed, _ := protocol.ParseNameRule(require)
	x.classes[k], t.nodes = Class{Require: require, parsed: parsed}, nil
	return uint8(k)
}

// restoreItems takes those of a snapshot.
func (t *Type) restoreItems(items []byShard[*Item]) error {
	if t.workers != nil && t.workers.Settings.MaxNames > 0 {
		t.enableNames()
	}
	valid := map[string]bool{"": true}
	for _, x := range items {
		if int(x.Shard) >= len(t.items) || x.Value == nil || x.Value.Name == "" {
			return fmt.Errorf("no name can have number %d of %d", x.Shard, len(t.items))
		}
		if !valid[x.Value.Require] {
			_, err := protocol.ParseNameRule(x.Value.Require)
			if err != nil || len(valid) > protocol.MaxSelectors {
				return fmt.Errorf("the rule of number %d is bad, or one too many", x.Shard)
			}
			valid[x.Value.Require] = true
		}
		if err := x.Value.Load.Check(); err != nil {
			return fmt.Errorf("the load of number %d %w", x.Shard, err)
		}
		t.setItem(x.Shard, x.Value)
	}
	return nil
}
