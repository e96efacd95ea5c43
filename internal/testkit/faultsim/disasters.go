package faultsim

import (
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// Two things happen with Options.Copy that the replicated log cannot help with: a disk loses its last moments, and the
// log itself is lost.

// loseLastMoments ends all nodes, and brings one back with a disk that is a moment old. Nothing may be lost by that as
// long as another copy is in the set.
func (w *world) loseLastMoments(p *process) {
	image := p.store.image()
	w.soon(w.upTo(200*time.Millisecond), func() {
		if !p.alive || p.store.isImage {
			return
		}
		image.behind, image.healed = map[sharding.ShardID]bool{}, map[sharding.ShardID]bool{}
		for shard := range sharding.ShardID(w.types[1].shards) {
			then, now := image.copies[shard].kept("", shard).Head, p.store.copies[shard].kept("", shard).Head
			if then.Filling || then.CompleteAt > then.Applied.At || then.CompleteAt != now.CompleteAt ||
				then.Term != now.Term {
				return // only records get lost here
			}
			image.behind[shard] = !w.history.hasAll(shard, image.copies[shard])
			image.healed[shard] = then.Corrupt
		}
		for _, n := range w.nodes {
			w.crashFor(n, time.Millisecond)
		}
		p.node.store = image
		if w.opts.Replicate { // and a replica that has those moments is slow to say so
			if other := w.anyNode().store; other != nil && other != image {
				other.hangsUntil = min(w.now+int64(w.upTo(6*time.Second)), int64(faultsTill))
			}
		}
		for shard := range sharding.ShardID(w.types[1].shards) {
			w.judgeBehind(ShardKey{w.keeps(), shard})
		}
	})
}

// judgeBehind follows a store that lacks changes unnoticed. If it is the last of its set, they are lost.
func (w *world) judgeBehind(k ShardKey) {
	set := w.setOf(k)
	for _, n := range w.nodes {
		s := n.store
		if s == nil || !s.behind[k.Shard] {
			continue
		}
		inSet := slices.Contains(set, s.id)
		w.history.doubted[k.Shard] = w.history.doubted[k.Shard] || inSet
		s.behind[k.Shard] = inSet && len(set) > 1 || w.canon[k].Copies.Joiner() == s.id // its entry may be on its way
		if inSet && len(set) == 1 {
			w.loseRows(k.Shard)
		}
	}
}

// salvage judges what would be left if the log were lost now, and an operator had only some of the disks. Either
// their rosters name a store that is missing, or they have all that was acknowledged of the shards that they knew.
func (w *world) salvage() {
	var stores []*store
	var remains []replication.Remains
	var newest uint64
	for _, n := range w.nodes {
		if n.store != nil && !n.store.isImage && w.rng.IntN(8) > 0 {
			stores, remains = append(stores, n.store), append(remains, w.remainsOf(n.store))
			newest = max(newest, n.store.roster.Revision)
		}
	}
	s, h := replication.Salvaged(remains), &w.history
	for _, shard := range slices.Sorted(maps.Keys(h.sure)) {
		if len(s.Missing) > 0 || h.doubted[shard] || h.placed[shard] > newest {
			continue
		}
		var has shardCopy
		if best, some := s.Best[replication.Place{Type: w.keeps(), Shard: shard}]; some {
			has = stores[best.From].copies[shard]
		}
		if !h.hasAll(shard, has) {
			w.fail("I24", "a salvage misses no store, and has %v of shard %d, and %v was acknowledged",
				has.state(), shard, h.sure[shard].rows)
		}
	}
}

func (w *world) remainsOf(s *store) replication.Remains {
	r := replication.Remains{Store: s.id, Roster: s.roster}
	for shard, c := range s.copies { // unordered: each shard is judged alone
		if c.head != nil || c.rows != (rows{}) {
			r.Replicas = append(r.Replicas, c.kept(w.keeps(), shard))
		}
	}
	return r
}
