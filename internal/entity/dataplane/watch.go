package dataplane

import (
	"context"
	"slices"
	"sync"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// watches are those who want to know when the map has advanced. Each has a channel that buffers one token, which is
// all that coalescing needs.
type watches struct {
	mu  sync.Mutex
	all map[chan struct{}]struct{}
}

func (w *watches) add() chan struct{} {
	c := make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all == nil {
		w.all = map[chan struct{}]struct{}{}
	}
	w.all[c] = struct{}{}
	return c
}

func (w *watches) remove(c chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.all, c)
}

func (w *watches) wake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.all {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

// Watch sends the map of a type, now and whenever this node's map has advanced, until ctx ends or the plane is closed;
// then the channel is closed. Revisions are strictly increasing. A receiver that is slow misses revisions and gets the
// newest.
func (p *Plane) Watch(ctx context.Context, t sharding.TypeName) <-chan sharding.MapChange {
	out := make(chan sharding.MapChange)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		close(out)
		return out
	}
	advanced := p.watches.add()
	p.wg.Go(func() {
		defer close(out)
		defer p.watches.remove(advanced)
		var last sharding.Revision
		var next sharding.MapChange
		to := chan<- sharding.MapChange(nil) // nil: nothing to tell
		for {
			if c := p.Map(t); last.Less(c.Revision) && next.Revision.Less(c.Revision) {
				next, to = c, out
			}
			select {
			case to <- next:
				last, to = next.Revision, nil
			case <-advanced:
				continue
			case <-ctx.Done():
				return
			case <-p.ctx.Done():
				return
			}
			select { // told: nothing new to look at before the map advances
			case <-advanced:
			case <-ctx.Done():
				return
			case <-p.ctx.Done():
				return
			}
		}
	})
	return out
}

// Map returns the map of a type as it is now; the zero Revision: there is no map yet. The session does not wait while
// 100 000 shards are written down.
func (p *Plane) Map(t sharding.TypeName) sharding.MapChange {
	c := sharding.MapChange{Type: t}
	var records session.Records
	var members []protocol.MemberRecord
	var workers []protocol.WorkerRecord
	p.call(func() {
		c.Revision, c.NumShards = p.session.Revision(), p.session.NumShards(t)
		c.KeySeparator = p.session.KeySeparator(t)
		records, members = p.session.Routes(t), p.session.Members()
		workers, _ = p.session.Workers(t)
	})
	shards := map[sharding.Member]int{}
	for _, page := range records {
		for i := range page {
			r := &page[i]
			if r.Epoch == 0 || r.State == protocol.Unassigned {
				continue
			}
			if c.Shards == nil {
				c.Shards = make([]sharding.ShardHome, 0, c.NumShards)
			}
			shards[r.Owner]++
			entry := sharding.ShardHome{Shard: r.Shard, Owner: r.Owner, Epoch: r.Epoch, State: r.State.String()}
			if r.State == protocol.Waiting {
				entry.WaitsFor = r.Source.Node
			}
			c.Shards = append(c.Shards, entry)
		}
	}
	for _, w := range workers {
		c.Regions = append(c.Regions, sharding.RegionCount{Member: w.Member, Shards: shards[w.Member]})
	}
	for _, m := range members {
		if slices.Contains(m.Hosts, t) {
			c.Regions = append(c.Regions, sharding.RegionCount{Member: m.Member, Shards: shards[m.Member]})
		}
		if slices.Contains(m.Proxies, t) {
			c.Regions = append(c.Regions, sharding.RegionCount{Member: m.Member, Proxy: true})
		}
	}
	return c
}

// RequestOwner places a shard if it has no owner, and returns at once. Errors: ErrNoType, ErrUnavailable, or a shard
// out of range.
func (p *Plane) RequestOwner(t sharding.TypeName, shard sharding.ShardID) error {
	s, err := p.region(t)
	if err != nil {
		return err
	}
	if err := sharding.CheckShard(t, shard, s.numShards()); err != nil {
		return err
	}
	if !s.inbox.Put(regionItem{event: region.HomeWanted{Shard: shard}}) {
		return errStopping
	}
	return nil
}

// NumShards returns a type's number of shards, as it is configured here or as the map tells it. Errors: ErrNoType,
// ErrUnavailable.
func (p *Plane) NumShards(t sharding.TypeName) (uint32, error) {
	if p.shell(t) == nil && p.IsWorkerType(t) {
		r, err := p.workerRoutes(t)
		if err != nil {
			return 0, err
		}
		return r.Shards, nil
	}
	s, err := p.region(t)
	if err != nil {
		return 0, err
	}
	return s.numShards(), nil
}

// KeySeparator returns that of a type, or "". The errors are those of NumShards.
func (p *Plane) KeySeparator(t sharding.TypeName) (string, error) {
	if p.shell(t) == nil && p.IsWorkerType(t) {
		return "", nil
	}
	s, err := p.region(t)
	if err != nil {
		return "", err
	}
	return s.keySeparator(), nil
}

// ShardOf returns the shard that serves an entity. The errors are those of NumShards.
func (p *Plane) ShardOf(t sharding.TypeName, id string) (sharding.ShardID, error) {
	if p.shell(t) == nil && p.IsWorkerType(t) {
		shards, err := p.NumShards(t)
		return sharding.ShardOfEntity(id, "", max(shards, 1)), err
	}
	s, err := p.region(t)
	if err != nil {
		return 0, err
	}
	return s.shardOf(id), nil
}

// Record returns the present record of a shard, or of the parent of an alias. If that shard never had an owner,
// only Shard is set.
func (p *Plane) Record(t sharding.TypeName, shard sharding.ShardID) (found protocol.ShardRecord) {
	serving := shard
	p.call(func() {
		found = p.session.Record(t, shard)
		layout := p.session.Layout(t)
		if layout != nil {
			serving = layout.Serving(shard)
		}
	})
	found.Shard = serving
	return found
}
