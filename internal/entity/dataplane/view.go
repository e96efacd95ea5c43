package dataplane

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// hosted says whether any member hosts the type, as far as this node's map tells: before the first map everything may
// be. Each message asks, so the answer is looked up once for each map.
func (s *shell) hosted() bool {
	hosts := s.p.hosts.Load()
	if hosts == nil || s.hostedIn.Load() == hosts {
		return true
	}
	if !(*hosts)[s.typ] {
		return false
	}
	s.hostedIn.Store(hosts)
	return true
}

// mapAdvanced runs on the session's goroutine.
func (p *Plane) mapAdvanced() {
	hosts, members := map[sharding.TypeName]bool{}, p.session.Members()
	for _, m := range members {
		for _, t := range m.Hosts {
			hosts[t] = true
		}
	}
	p.followLeases(p.session.Revision().Index, members)
	p.endFailedOverAsks(members)
	p.followDrops()
	p.followProjections()
	p.hosts.Store(&hosts)
	close(p.outdated)
	p.outdated = make(chan struct{})
	if p.cfg.Replication != nil {
		p.cfg.Replication.MapAdvanced(replication.MapAdvanced{
			Cluster: p.session.ClusterID(), Revision: p.session.Revision().Index, Members: members,
			Drops: p.session.Drops(),
		})
	}
	if p.cfg.OnMembers != nil {
		p.cfg.OnMembers(members)
	}
	p.watches.wake()
}

// Members returns the registered members as this node's map has them.
func (p *Plane) Members() (out []protocol.MemberRecord) {
	p.call(func() { out = p.session.Members() })
	return out
}

// ClusterID returns the ID of the cluster that has registered this node, or zero.
func (p *Plane) ClusterID() (id sharding.Incarnation) {
	p.call(func() { id = p.session.ClusterID() })
	return id
}

// Leader returns the leader that this node follows, and its term; zero: none.
func (p *Plane) Leader() (m sharding.Member, term uint64) {
	p.call(func() { m, term = p.session.Leader() })
	return m, term
}

// Now reads the clock of leases.
func (p *Plane) Now() sharding.Instant { return p.cfg.Now() }

// Authority returns what this node knows of the leader's power, and how fresh that is.
func (p *Plane) Authority() (a session.Authority) {
	p.call(func() { a = p.session.Authority() })
	return a
}

// Registered reports whether the present leader has acknowledged this node, and returns the revision of its map.
func (p *Plane) Registered() (ok bool, rev sharding.Revision) {
	p.call(func() { ok, rev = p.session.Registered(), p.session.Revision() })
	return ok, rev
}

// Types returns the types that the cluster knows, sorted.
func (p *Plane) Types() (out []sharding.TypeName) {
	p.call(func() { out = p.session.Types() })
	return out
}

// Records returns the records of all shards of a type, by number, with the revision they are of; nil for a type that
// nobody knows. The session does not wait for whoever reads them.
func (p *Plane) Records(t sharding.TypeName) (shards session.Records, rev sharding.Revision) {
	p.call(func() { shards, rev = p.session.Snapshot(t), p.session.Revision() })
	return shards, rev
}

// Stats returns the shards of a type that run on this node, with their entities; nil for a type that it does not host.
func (p *Plane) Stats(t sharding.TypeName) []entity.Stats {
	s := p.shell(t)
	if s == nil || s.runtime == nil {
		return nil
	}
	return s.runtime.Stats()
}

// Size tells how many shards of a type run on this node, and how many entities they have in memory.
func (p *Plane) Size(t sharding.TypeName) (shards, entities int) {
	if s := p.shell(t); s != nil && s.runtime != nil {
		return s.runtime.Size()
	}
	return 0, 0
}

// EntityIDs returns the ids of a shard's live entities on this node, sorted.
func (p *Plane) EntityIDs(t sharding.TypeName, shard sharding.ShardID) []string {
	s := p.shell(t)
	if s == nil || s.runtime == nil {
		return nil
	}
	return s.runtime.EntityIDs(shard)
}

// Running lists the entities whose code runs now, or that wait for Later's function, the longest first. After Close
// it tells what Pool.Close waits for.
func (p *Plane) Running() (out []entity.Running) {
	for _, s := range p.shells() {
		if s.runtime != nil {
			out = append(out, s.runtime.Running()...)
		}
	}
	slices.SortFunc(out, func(a, b entity.Running) int {
		return cmp.Or(cmp.Compare(b.For, a.For), cmp.Compare(a.Type, b.Type), cmp.Compare(a.Shard, b.Shard),
			cmp.Compare(a.Entity, b.Entity))
	})
	return out
}
