package replication

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Remains is the contents of a store whose cluster has lost its Raft log.
type Remains struct {
	Store  sharding.Incarnation
	Roster Roster
	// Replicas has all shards with rows or a head. For one without a head, Head has only the epoch of its owner.
	Replicas []Kept
	// Diverged is true if the store has writes which the cluster lost when it continued from old disks. Terms and
	// revisions of the two histories cannot be compared, so such a store takes precedence.
	Diverged bool
}

// Salvage describes how to assemble the state of a cluster from its remaining stores.
type Salvage struct {
	Shards  map[sharding.TypeName]uint32
	Initial map[sharding.TypeName]uint32 // as in Roster
	// KeySeparators is as in Roster too.
	KeySeparators map[sharding.TypeName]string
	// Best has the newest complete replica of each shard that has one.
	Best map[Place]Choice
	// Missing are the stores that may have more. If there is none, Best has every acknowledged write.
	Missing []Holder
}

// Choice is a replica, and the index of the Remains that has it.
type Choice struct {
	Kept
	From int
}

// Salvaged chooses the best replicas among the stores of one cluster. The newest roster of each type determines which
// stores are needed.
func Salvaged(all []Remains) Salvage {
	s := Salvage{Shards: map[sharding.TypeName]uint32{}, Best: map[Place]Choice{}}
	newest, present := map[sharding.TypeName]Roster{}, map[sharding.Incarnation]bool{}
	dropped := map[sharding.TypeName]uint64{}
	// Stores of the other history only supply the shards that the diverged ones lack.
	anyDiverged := slices.ContainsFunc(all, func(r Remains) bool { return r.Diverged })
	for _, r := range all {
		for name, index := range r.Roster.Dropped { // unordered: into a map
			if r.Diverged == anyDiverged {
				dropped[name] = max(dropped[name], index)
			}
		}
	}
	for i, r := range all {
		present[r.Store] = r.Roster.Revision > 0 || len(r.Replicas) > 0 // otherwise it was recreated empty

		for name := range r.Roster.Shards { // unordered: each type is judged alone
			if r.Diverged == anyDiverged && r.Roster.Revision > max(newest[name].Revision, dropped[name]) {
				newest[name] = r.Roster
			}
		}
		for _, k := range r.Replicas {
			if k.Head.Life < dropped[k.Place.Type] {
				continue
			}
			best, found := s.Best[k.Place]
			better := !found || best.isBefore(k)
			if found && all[best.From].Diverged != r.Diverged {
				better = r.Diverged
			}
			if better && k.Head.isCompleteAt(k.end()) {
				s.Best[k.Place] = Choice{k, i}
			}
		}
	}
	for name, r := range newest { // unordered: sorted below
		s.Shards[name], s.Missing = r.Shards[name], append(s.Missing, r.Stores...)
		if separator := r.KeySeparators[name]; separator != "" {
			if s.KeySeparators == nil {
				s.KeySeparators = map[sharding.TypeName]string{}
			}
			s.KeySeparators[name] = separator
		}
		if r.Initial[name] > 0 {
			if s.Initial == nil {
				s.Initial = map[sharding.TypeName]uint32{}
			}
			s.Initial[name] = r.Initial[name]
		}
	}
	s.Missing = slices.DeleteFunc(distinct(s.Missing), func(h Holder) bool { return present[h.Store] })
	return s
}

func (k Kept) end() Position { return k.Head.Applied.At + Position(len(k.Log)) }

// term returns the term of the last record. Head.Term may be newer, while the replica still has records that the newer
// term will truncate.
func (k Kept) term() Term {
	if len(k.Log) > 0 {
		return k.Log[len(k.Log)-1].Term
	}
	if k.Head.Lags {
		return Term{}
	}
	return k.Head.Term
}

// isBefore reports whether o is the better replica. A later term is better, since it began with every acknowledged
// write (C3). Within a term, the longer log is, and then the one that is not corrupt.
func (k Kept) isBefore(o Kept) bool {
	if k.term() != o.term() {
		return k.term().Less(o.term())
	}
	return k.end() < o.end() || k.end() == o.end() && k.Head.Corrupt && !o.Head.Corrupt
}
