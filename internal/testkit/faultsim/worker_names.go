package faultsim

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

// With Options.names the worker type is named, and an operator edits its list throughout the faults. This file checks
// I45 and I46.

// simNames is how many names there are. It is over the numbers of a new type, so that those grow.
const simNames = 20

type worldNames struct {
	items    []*metadata.Item                        // as of the newest entry
	granted  map[workerapi.Grant]protocol.NamedShard // what each grant was made for
	lastHold map[string]hold
	admitted map[sharding.Member]bool // the running workers that have their name in the log
	// stuck counts the names in quarantine, which need a permitted worker without other shards.
	stuck int
	// puts counts up, and gives each its data. So the data of a name never falls, unless a put was lost.
	puts int
}

func (w *world) planNames() {
	w.names = worldNames{granted: map[workerapi.Grant]protocol.NamedShard{}, lastHold: map[string]hold{}}
	for range 150 {
		w.schedule(int64(faultsFrom+w.upTo(faultsTill-faultsFrom)), nil, w.editNames)
	}
}

// editNames makes one edit of up to three names.
func (w *world) editNames() {
	e := protocol.EditNames{Type: workerType}
	for _, k := range w.rng.Perm(simNames)[:1+w.rng.IntN(3)] {
		name := fmt.Sprint("item-", k)
		switch w.rng.IntN(12) {
		case 0, 1:
			e.Delete = append(e.Delete, name)
		case 2:
			e.Pause = append(e.Pause, name)
		case 3, 4:
			e.Resume = append(e.Resume, name)
		default:
			rule := []string{"", "", "zone=a", "zone=b"}[w.rng.IntN(4)]
			w.names.puts += w.rng.IntN(2)
			data := fmt.Sprintf("1%04d", w.names.puts/8)
			e.Put = append(e.Put, protocol.NamedShard{
				Name: name, Data: []byte(data), Require: rule, Load: w.declaredLoad(name, data),
			})
		}
	}
	w.ask(coordinator.EditNames{Body: e}, nil)
	// Another rule, while the data that it must keep is not applied yet. If that is lost, the name declares no load.
	if len(e.Put) > 1 && !w.declares() {
		put := protocol.NamedShard{Name: e.Put[0].Name, Require: e.Put[1].Require}
		w.ask(coordinator.EditNames{
			Body:    protocol.EditNames{Type: workerType, Put: []protocol.NamedShard{put}},
			Options: protocol.EditOptions{Keep: map[string]protocol.NameFields{put.Name: protocol.NameData}},
		}, nil)
	}
}

// nameOf returns the name that an operator's request about a shard needs, or "".
func (w *world) nameOf(shard uint32) string {
	if int(shard) >= len(w.workers.owners) {
		return ""
	}
	return w.workers.owners[shard].Name
}

// followNames checks that each grant that may still start is what its name wants.
func (w *world) followNames(s *metadata.State) {
	t, x := s.Type(workerType), &w.names
	if t == nil || !t.Named() {
		return
	}
	w.judgeKeptData(t)
	x.admitted = map[sharding.Member]bool{}
	for _, k := range w.workers.all {
		x.admitted[k.member] = s.MemberAt(t.Newest(k.member.Node)) == k.member
	}
	x.items, x.stuck = slices.Clone(t.Items()), 0
	for i, r := range w.workers.owners {
		it, g := x.items[i], workerapi.Grant{uint64(i), uint64(r.Epoch)}
		if t.Reason(uint32(i)) == metadata.ReasonQuarantined {
			x.stuck++
		}
		if r.State != protocol.Homed || it == nil { // the latter is for judgeNamedHolds to find
			continue
		}
		if _, known := x.granted[g]; !known {
			x.granted[g] = it.NamedShard
		}
		switch first, zone := x.granted[g], t.NodeOf(r.Owner).Zone; {
		case it.Paused || it.Deleted:
			w.fail("I46", "%v runs %+v", r.Owner, it)
		case first.Name == it.Name && string(first.Data) != string(it.Data):
			w.fail("I46", "%v runs %s with the data %s, and not %s", r.Owner, it.Name, first.Data, it.Data)
		case !zonePermitted(it.Require, zone):
			w.fail("I46", "%v in zone %s runs %+v", r.Owner, zone, it)
		}
	}
}

// judgeKeptData checks that an entry has not undone the data of an earlier put.
func (w *world) judgeKeptData(t *metadata.Type) {
	for i, old := range w.names.items {
		it := t.Item(uint32(i))
		stillListed := old != nil && it != nil && it.Name == old.Name && !it.Deleted
		if stillListed && string(it.Data) < string(old.Data) {
			w.fail("I46", "the data of %s goes back from %s to %s", it.Name, old.Data, it.Data)
		}
	}
}

// judgeNamedStart checks what a worker starts against the log.
func (w *world) judgeNamedStart(k *worker, c holder.Start) {
	x, now := &w.names, hold{k.member, c.Grant.Epoch()}
	if want := x.granted[c.Grant]; c.Name != want.Name || c.Data != cmp.Or(string(want.Data), "null") {
		w.fail("I46", "%v starts %+v, which was granted as %+v", k.member, c, want)
	}
	if last := x.lastHold[c.Name]; now != last && now.epoch <= last.epoch {
		w.fail("I45", "%v starts %s under epoch %d after %v had %d", k.member, c.Name, now.epoch, last.by, last.epoch)
	}
	x.lastHold[c.Name] = now
}

func (w *world) judgeNamedHolds() {
	holders := map[string]*worker{}
	for _, k := range w.workers.all {
		for _, g := range k.holder.Holds(k.now()) {
			name := w.names.granted[g].Name
			if other := holders[name]; other != nil {
				w.fail("I45", "%v and %v both hold %s", other.member, k.member, name)
			}
			holders[name] = k
		}
	}
}

// placeableNames returns how many names the workers can run at once, given their zones and worker.max_shards.
func (w *world) placeableNames() (n int) {
	wanted, room := map[string]int{}, map[string]int{}
	for _, it := range w.names.items {
		if it != nil && !it.Paused && !it.Deleted {
			wanted[it.Require]++
		}
	}
	for _, k := range w.workers.all {
		if !w.waitsForNamesake(k) {
			room["zone="+k.zone] += int(w.workers.settings.MaxShards)
		}
	}
	for _, rule := range []string{"zone=a", "zone=b"} {
		n += min(wanted[rule], room[rule])
	}
	return min(n+wanted[""], room["zone=a"]+room["zone=b"]) - w.names.stuck
}

// waitsForNamesake reports whether another running worker has the name of k, which gets nothing until that one ends.
func (w *world) waitsForNamesake(k *worker) bool {
	return slices.ContainsFunc(w.workers.all, func(other *worker) bool {
		return other != k && other.member.Node == k.member.Node && w.names.admitted[other.member]
	})
}
