package httpapi

// With ?changes=1, the map of a worker type has only the shards that have changed since the revision ?after=. A node
// compares each snapshot that it serves with the previous one, and notes when each shard last differed. That says
// nothing about a revision that it has skipped, since a shard may have changed and changed back. A client of such a
// revision gets the whole map.

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// maxRevisions is how many revisions of a type a node can send the changes since.
const maxRevisions = 4096

// mapHistory says when the parts of a worker type's map last changed.
type mapHistory struct {
	mu        sync.Mutex
	last      Routing
	revisions []uint64 // of the snapshots that were compared, ascending
	shards    []uint64 // by shard
	workers   uint64
}

// observe compares a snapshot with the last, unless it is older.
func (h *mapHistory) observe(r *Routing) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := &h.last
	if r.Revision <= old.Revision {
		return
	}
	grown := r.Named && r.Shards > old.Shards
	if r.Shards != old.Shards && !grown || r.Named != old.Named || r.KeySeparator != old.KeySeparator {
		h.revisions, h.shards, old = nil, nil, &Routing{}
	}
	sameWorkers := maps.Equal(r.Addresses, old.Addresses)
	if !sameWorkers {
		h.workers = r.Revision
	}
	h.shards = append(h.shards, make([]uint64, int(r.Shards)-len(h.shards))...)
	first := 0
	for p, page := range r.Pages {
		var before []protocol.ShardRecord
		if p < len(old.Pages) {
			before = old.Pages[p]
		}
		shared := len(before) == len(page) && &before[0] == &page[0] // a page is copied before it changes
		for i := 0; i < len(page) && !(shared && sameWorkers); i++ {
			if i >= len(before) || page[i] != before[i] ||
				!sameWorkers && r.Addresses[page[i].Owner] != old.Addresses[page[i].Owner] {
				h.shards[first+i] = r.Revision
			}
		}
		first += len(page)
	}
	h.last, h.revisions = *r, append(h.revisions[max(len(h.revisions)+1-maxRevisions, 0):], r.Revision)
}

// changes returns the view of the last snapshot for a client that has the revision since. A name without the prefix
// appears as a vacant number.
func (h *mapHistory) changes(t sharding.TypeName, since uint64, prefix string) spec.RoutingView {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, compared := slices.BinarySearch(h.revisions, since); !compared {
		since = 0
	}
	r := &h.last
	v, owners := r.emptyView(t), ownerIndexes{}
	v.Changes = &spec.MapChangesView{Since: since, Named: r.Named, Shards: []spec.ShardOwnerView{}}
	for shard, changed := range h.shards {
		if since == 0 || changed > since {
			v.Changes.Shards = append(v.Changes.Shards, r.shardView(&v, owners, sharding.ShardID(shard), prefix))
		}
	}
	if since == 0 || h.workers > since {
		v.Changes.Addresses = slices.AppendSeq([]string{}, maps.Values(r.Addresses))
		slices.Sort(v.Changes.Addresses)
	}
	return v
}

// namedView has one shard without an owner, so that a client which hashes a key finds no worker.
func (r *Routing) namedView(t sharding.TypeName, prefix string) spec.RoutingView {
	v, owners := r.emptyView(t), ownerIndexes{}
	v.Shards, v.Owners, v.Epochs, v.Names = 1, []int{-1}, []sharding.Epoch{0}, []spec.ShardOwnerView{}
	for shard := range sharding.ShardID(r.Shards) {
		if s := r.shardView(&v, owners, shard, prefix); s.Name != "" {
			v.Names = append(v.Names, s)
		}
	}
	return v
}

// shardView also adds the shard's owner to v.
func (r *Routing) shardView(
	v *spec.RoutingView, owners ownerIndexes, shard sharding.ShardID, prefix string,
) spec.ShardOwnerView {
	record := r.record(shard)
	if r.Named && (record.Name == "" || !strings.HasPrefix(record.Name, prefix)) {
		return spec.ShardOwnerView{Shard: shard, Owner: -1}
	}
	return spec.ShardOwnerView{
		Shard: shard, Name: record.Name, Paused: record.Paused,
		Owner: owners.add(v, r.ownerView(record)), Epoch: record.Epoch,
	}
}
