package metadata

import (
	"bytes"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// planEdit returns the items that an edit leaves of the names that it mentions, in its order, or else the refusal.
func (t *Type) planEdit(e *protocol.EditNames) ([]*Item, Result) {
	if r := checkLoads(t.cluster.version, e.Put); r.Code != "" {
		return nil, r
	}
	var items []*Item
	for _, put := range e.Put {
		old := t.listedItem(put.Name)
		items = append(items, &Item{NamedShard: put, Paused: old != nil && old.Paused})
	}
	for _, name := range e.Delete {
		items = append(items, &Item{NamedShard: protocol.NamedShard{Name: name}, Deleted: true})
	}
	byName, flagged := make(map[string]*Item, len(items)), map[string]bool{}
	for _, it := range items {
		if byName[it.Name] != nil {
			return nil, refuseRepeat(it.Name)
		}
		byName[it.Name] = it
	}
	for k, name := range slices.Concat(e.Pause, e.Resume) {
		it := byName[name]
		if flagged[name] || it != nil && it.Deleted {
			return nil, refuseRepeat(name)
		}
		if it == nil {
			i, r := t.FindName(name)
			if r.Code != "" {
				return nil, r
			}
			it = new(*t.items[i])
			items = append(items, it)
		}
		it.Paused, flagged[name] = k < len(e.Pause), true
	}
	return items, t.checkList(items)
}

func refuseRepeat(name string) Result {
	return refuse(CodeRefused, "the edit has the name %.253q twice: keep one", name)
}

func (t *Type) listedItem(name string) *Item {
	if i, known := t.names.numbers[name]; known && t.items[i].listed() {
		return t.items[i]
	}
	return nil
}

func checkEditSize(e *protocol.EditNames) Result {
	for _, put := range e.Put {
		if put.Name == "" || len(put.Name) > protocol.MaxShardName || len(put.Data) > protocol.MaxShardData {
			return refuse(CodeRefused, "%.40q needs a name of 1 to %d bytes, and at most %d bytes of data", put.Name,
				protocol.MaxShardName, protocol.MaxShardData)
		}
	}
	n, size := len(e.Put)+len(e.Delete)+len(e.Pause)+len(e.Resume), e.Size()
	if n > protocol.MaxEditNames || size > protocol.MaxEditBytes {
		return refuse(CodeRefused, "the edit has %d names and %d bytes, and the limits are %d and %d: divide it, "+
			"or use drover shard sync", n, size, protocol.MaxEditNames, protocol.MaxEditBytes)
	}
	return Result{}
}

// checkList refuses items that would take the list over a limit. A list that is over one may still shrink.
func (t *Type) checkList(items []*Item) Result {
	x := &t.names
	listed, size, numbers, uses := x.listed, x.bytes, len(x.numbers), map[string]int{}
	for _, class := range x.classes {
		uses[class.Require] = class.listed
	}
	for _, it := range items {
		if old := t.listedItem(it.Name); old != nil {
			listed, size = listed-1, size-old.ListedSize()
			uses[old.Require]--
		}
		if it.Deleted {
			continue
		}
		if _, known := uses[it.Require]; !known {
			if _, err := protocol.ParseNameRule(it.Require); err != nil {
				return refuse(CodeRefused, "the rule of %q: %v", it.Name, err)
			}
		}
		if _, known := x.numbers[it.Name]; !known {
			numbers++
		}
		listed, size = listed+1, size+it.ListedSize()
		uses[it.Require]++
	}
	selectors, all := 0, listed
	for require, n := range uses { // unordered: only counts
		if require != "" && n > 0 {
			selectors++
		}
	}
	for _, other := range t.cluster.types {
		if other != t {
			all += int(other.counted())
		}
	}
	switch most := int(t.workers.Settings.MaxNames); {
	case listed > x.listed && listed > most:
		return refuse(CodeRefused, "%s would have %d names, and its limit is %d: delete some, or raise shards in "+
			"node.toml, up to %d", t.name, listed, most, sharding.MaxShards)
	case listed > x.listed && all > sharding.MaxAllShards:
		return refuse(CodeRefused, "all types together would have %d shards, and the limit is %d: delete some names",
			all, sharding.MaxAllShards)
	case size > protocol.MaxNameBytes:
		return refuse(CodeRefused, "the names and data of %s would have %d bytes, and the limit is %d: store the data "+
			"elsewhere, and pass its keys", t.name, size, protocol.MaxNameBytes)
	case selectors > protocol.MaxSelectors:
		return refuse(CodeRefused, "the names of %s would have %d different rules, and the limit is %d: let names "+
			"share them, or use pins", t.name, selectors, protocol.MaxSelectors)
	case numbers > sharding.MaxShards:
		return refuse(CodeUnavailable, "%s would have over %d names, with the deleted ones that still run: delete "+
			"first, and put when those have stopped", t.name, sharding.MaxShards)
	}
	return Result{}
}

// counted returns how many shards of the type count towards sharding.MaxAllShards.
func (t *Type) counted() uint32 {
	if t.Named() {
		return uint32(t.names.listed)
	}
	return t.Goal()
}

func (t *Type) applyEditNames(e *protocol.EditNames) Result {
	if !t.Named() {
		return t.refuseNames()
	}
	if r := checkEditSize(e); r.Code != "" {
		return r
	}
	items, r := t.planEdit(e)
	if r.Code != "" {
		return r
	}
	// The old items go first, so that the classes of the new ones always fit.
	type edit struct {
		shard    uint32
		old, new *Item
	}
	var edits []edit
	var added []*Item
	for _, it := range items {
		switch i, known := t.names.numbers[it.Name]; {
		case !known && it.listed():
			added = append(added, it)
		case known && !it.equal(t.items[i]):
			edits = append(edits, edit{i, t.items[i], it})
			t.setItem(i, nil)
		}
	}
	for _, c := range edits {
		t.setItem(c.shard, c.new)
		t.names.declarations.follow(c.old.Load, c.new.Load)
		t.followEdit(c.shard, c.old)
	}
	for _, it := range added {
		i := t.takeNumber()
		t.setItem(i, it)
		t.names.declarations.follow(nil, it.Load)
		t.touch(i)
	}
	storeMeasured(t, e.Measured)
	return Result{}
}

func (it *Item) equal(other *Item) bool {
	return it.Equal(other.NamedShard) && it.Paused == other.Paused && it.Deleted == other.Deleted
}

// followEdit stops a shard whose grant an edit has outdated. One with new data then returns to its owner.
func (t *Type) followEdit(i uint32, old *Item) {
	it, owner, why := t.items[i], t.owner[i], ""
	if it.Deleted {
		delete(t.pins, i)
	}
	if it.Deleted || !bytes.Equal(it.Data, old.Data) {
		forgetFigures(t, i)
	}
	if !t.MayHold(i, t.target[i]) {
		t.target[i] = 0
	}
	switch {
	case t.state[i] != protocol.Homed:
	case it.Deleted:
		why = "it was deleted"
	case it.Paused:
		why = "it was paused"
	case !t.Permits(i, owner):
		why = "its new rule forbids its worker"
	case !bytes.Equal(it.Data, old.Data) && !t.cluster.off.Names.Data:
		why = "its data has changed"
		if t.Node(owner).Eligible() {
			t.target[i] = owner
		}
	}
	if why != "" {
		t.state[i] = protocol.Moving
		t.recordDecision(i, protocol.Decision{Cause: protocol.CauseEdited}, why)
	}
	t.touch(i)
}

// takeNumber returns the lowest vacant number. It adds numbers in steps, because each costs the leader a new reading of
// a policy's terms, and each node a copy of its map.
func (t *Type) takeNumber() uint32 {
	x := &t.names
	for x.lowest < t.numShards && t.items[x.lowest] != nil {
		x.lowest++
	}
	if x.lowest == t.numShards {
		t.grow(min(t.numShards+t.numShards/16+firstNumbers, sharding.MaxShards))
		t.items, x.classOf = Grown(t.items, t.numShards), Grown(x.classOf, t.numShards)
		x.digests = Grown(x.digests, t.numShards)
	}
	return x.lowest
}

// vacate frees the number of a deleted name once it has no owner. Its epoch rises, so that no decision about the old
// name applies to the next one. So does that of the type, because the name may return under another number.
func (t *Type) vacate(i uint32) {
	it := t.Item(i)
	if it == nil || !it.Deleted || t.owner[i] != 0 && !t.cluster.off.Names.Vacate {
		return
	}
	if t.owner[i] == 0 {
		t.epoch[i]++
	}
	next := *t.workers
	next.BaseEpoch = max(next.BaseEpoch, t.epoch[i])
	t.workers, t.source[i] = &next, 0
	t.setItem(i, nil)
	t.recordDecision(i, protocol.Decision{Cause: protocol.CauseEdited}, "")
}
