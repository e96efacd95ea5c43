package dataplane

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/sharding"
)

// RefusalReasons names the elements of TypeStats.Refused.
var RefusalReasons = [...]string{"type_wait", "entity_wait", "expired", "mailbox_full", "owner_overloaded", "http"}

// TypeStats shows whether this node keeps up with the messages of a type.
type TypeStats struct {
	Backlog       int // messages in mailboxes
	Queued        int // entities that wait for their turn
	PredictedWait time.Duration
	Service       *entity.LimitStats // nil unless this node hosts the type as a service
	Refused       [len(RefusalReasons)]uint64

	// Over the last recentSamples load reports.
	Wait        time.Duration // mean time in a mailbox
	RefusalRate float64       // per second
}

const recentSamples = 5

// overloadStats is what a region counts in addition to its runtime.
type overloadStats struct {
	refusedByHTTP atomic.Uint64

	mu      sync.Mutex
	samples []overloadSample // oldest first
}

// overloadSample has the totals at one time.
type overloadSample struct {
	at             sharding.Instant
	refused, waits uint64
	waited         float64 // seconds
}

// counters returns the part of TypeStats that needs no visit to the shards.
func (s *shell) counters() TypeStats {
	var a entity.AdmissionStats
	if s.runtime != nil {
		a = s.runtime.AdmissionStats()
	}
	return TypeStats{
		Queued: a.Queued, PredictedWait: a.PredictedWait, Service: a.Service,
		Refused: [...]uint64{
			a.TypeWait, a.EntityWait, a.Expired, a.Full, s.congestion.refused.Load(), s.overload.refusedByHTTP.Load(),
		},
	}
}

// sampleOverload adds a sample to each region.
func (p *Plane) sampleOverload(now sharding.Instant) {
	for _, s := range p.shells() {
		counts, waited := s.latencies.Waits.Read()
		refused := s.counters().Refused
		sample, o := overloadSample{now, sum(refused[:]), sum(counts), waited}, &s.overload
		o.mu.Lock()
		o.samples = append(slices.Delete(o.samples, 0, max(len(o.samples)-recentSamples, 0)), sample)
		o.mu.Unlock()
	}
}

func sum(counts []uint64) (total uint64) {
	for _, n := range counts {
		total += n
	}
	return total
}

// recent returns the mean wait and the rate of refusals between the first and the last sample.
func (o *overloadStats) recent() (wait time.Duration, refusalRate float64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.samples) < 2 {
		return 0, 0
	}
	first, last := o.samples[0], o.samples[len(o.samples)-1]
	if n := last.waits - first.waits; n > 0 {
		wait = time.Duration((last.waited - first.waited) / float64(n) * float64(time.Second))
	}
	return wait, float64(last.refused-first.refused) / last.at.Sub(first.at).Seconds()
}

// TypeStats returns the statistics of a type, and whether it has a region on this node.
func (p *Plane) TypeStats(t sharding.TypeName) (TypeStats, bool) {
	s := p.shell(t)
	if s == nil {
		return TypeStats{}, false
	}
	stats := s.counters()
	stats.Wait, stats.RefusalRate = s.overload.recent()
	if s.runtime != nil {
		stats.Backlog = s.runtime.Backlog()
	}
	return stats, true
}

// QueuedEntities returns the number of a type's entities that wait for their turn.
func (p *Plane) QueuedEntities(t sharding.TypeName) int {
	if s := p.shell(t); s != nil {
		return s.counters().Queued
	}
	return 0
}

// CountHTTPRefusal counts a request for a type that the HTTP server has refused. It ignores unknown types.
func (p *Plane) CountHTTPRefusal(t sharding.TypeName) {
	if s := p.shell(t); s != nil {
		s.overload.refusedByHTTP.Add(1)
	}
}

// StoreLimit returns the state of the node's limit on uncommitted writes.
func (p *Plane) StoreLimit() entity.LimitStats { return p.cfg.Pool.StoreLimit() }

// Outliers returns this node's slowest, largest and most backlogged entities.
func (p *Plane) Outliers() (all entity.Outliers) {
	for _, s := range p.shells() {
		if s.runtime != nil {
			all.Merge(s.runtime.Outliers())
		}
	}
	return all
}

// Mailbox describes the mailbox of an entity. It is zero unless the entity is in memory on this node.
func (p *Plane) Mailbox(t sharding.TypeName, id string) entity.Mailbox {
	if s := p.shell(t); s != nil && s.runtime != nil {
		return s.runtime.Mailbox(s.shardOf(id), id)
	}
	return entity.Mailbox{}
}

// Owner returns the owner of an entity's shard, or the zero Member.
func (p *Plane) Owner(t sharding.TypeName, id string) sharding.Member {
	if s := p.shell(t); s != nil {
		return p.Record(t, s.shardOf(id)).Owner
	}
	return sharding.Member{}
}
