package deploy

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// readRequest asks for the record of a type. A host adds what it has counted under the record Seq.
type readRequest struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Node  sharding.NodeID   `cbor:"1,keyasint,omitempty"`
	Seq   uint64            `cbor:"2,keyasint,omitempty"`
	Tally tally             `cbor:"3,keyasint,omitzero"`
}

type readReply struct {
	Record    protocol.ServiceRecord `cbor:"0,keyasint"`
	Probation bool                   `cbor:"1,keyasint,omitempty"`
	// RollbackError says why an automatic rollback from Record was due, and why it failed. Hosts keep it, so that it
	// outlasts the leader.
	RollbackError string `cbor:"2,keyasint,omitempty"`
}

// probationState is the leader's view of code on probation. The hosts' counts are totals, so a new leader has them
// after one round of reads.
type probationState struct {
	seq         uint64
	changed     int64 // of the record: seq starts anew when the name of a dropped type is reused
	tallies     map[sharding.NodeID]tally
	rollingBack bool
	err         string // of the latest rollback
}

func (m *Manager) read(ctx context.Context, q readRequest) (readReply, error) {
	return ask[readReply](ctx, m.Cluster, sharding.Member{}, CallRead, q)
}

func (m *Manager) serveRead(_ context.Context, q readRequest) (reply readReply, err error) {
	if err := m.Cluster.Leads(); err != nil {
		return reply, err
	}
	m.Cluster.View(func(c *coordinator.Machine) { reply.Record = c.State().Service(q.Type) })
	reply.Probation = onProbation(reply.Record, m.Now())
	if reply.Probation && q.Seq == reply.Record.Seq {
		if p, failure := m.addTally(q, reply.Record.Changed); failure != "" {
			m.spawn(func() { m.rollBack(Change{Type: q.Type, Op: Rollback, failure: failure, Revision: q.Seq}, p) })
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.probations[q.Type]; p != nil && p.seq == reply.Record.Seq && p.changed == reply.Record.Changed {
		reply.RollbackError = p.err
	}
	return reply, nil
}

func (m *Manager) serveCommit(ctx context.Context, entry protocol.SetService) (struct{}, error) {
	if err := m.Cluster.Leads(); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, m.Cluster.Order(ctx, coordinator.SetService{Body: entry})
}

// addTally returns a reason if the caller is to start a rollback.
func (m *Manager) addTally(q readRequest, changed int64) (p *probationState, failure string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p = m.probations[q.Type]; p == nil || p.seq != q.Seq || p.changed != changed {
		p = &probationState{seq: q.Seq, changed: changed, tallies: map[sharding.NodeID]tally{}}
		m.probations[q.Type] = p
	}
	p.tallies[q.Node] = q.Tally
	if p.rollingBack {
		return p, ""
	}
	var total tally
	for _, t := range p.tallies {
		total.merge(t)
	}
	failure = total.failure()
	p.rollingBack = failure != ""
	return p, failure
}

const rollbackRetry = 5 * time.Second

// rollBack is an ordinary change, so it does not return to a URL that no longer answers, or has another release.
func (m *Manager) rollBack(c Change, p *probationState) {
	ctx, cancel := context.WithTimeout(m.life, probation)
	defer cancel()
	_, err := m.change(ctx, c)
	if err == nil {
		m.Logger.Warn("rolled back the new code of a service", "type", c.Type, "reason", c.failure)
		return
	}
	m.Logger.Error("cannot roll back the new code of a service", "type", c.Type, "reason", c.failure, "error", err)
	m.mu.Lock()
	p.err = c.failure + ", but " + detailOf(err)
	m.mu.Unlock()
	_ = wait.For(m.life, rollbackRetry)
	m.mu.Lock()
	defer m.mu.Unlock()
	p.rollingBack = false
}

const replicateInterval = 2 * time.Second

// replicateModules stores the modules of all records on this Raft server, so that they outlive the hosts.
func (m *Manager) replicateModules(ctx context.Context) {
	stored := map[digest.Digest]bool{}
	for wait.For(ctx, replicateInterval) == nil {
		recorded := m.recordedModules()
		// A module that no record names may be pruned, and must be fetched again if it returns.
		maps.DeleteFunc(stored, func(d digest.Digest, _ bool) bool { return recorded[d] == "" })
		for d, t := range recorded {
			if stored[d] {
				continue
			}
			_, err := m.Modules.ServiceModule(ctx, t, d, sharding.Member{})
			if stored[d] = err == nil; err != nil {
				m.Logger.Debug("cannot fetch the module of a service", "type", t, "digest", d, "error", err)
			}
		}
	}
}

// recordedModules returns the modules of all records, each with a type that names it. Only a Raft server has any.
func (m *Manager) recordedModules() map[digest.Digest]sharding.TypeName {
	recorded := map[digest.Digest]sharding.TypeName{}
	m.Cluster.View(func(c *coordinator.Machine) {
		for _, t := range c.State().Types() {
			for _, d := range modulesOf(c.State().Service(t)) {
				recorded[d] = t
			}
		}
	})
	return recorded
}

func modulesOf(r protocol.ServiceRecord) (out []digest.Digest) {
	for _, code := range []*protocol.ServiceCode{&r.Active, r.Previous, r.Shadow} {
		if code != nil && locationOf(*code).isModule() {
			out = append(out, code.Module)
		}
	}
	return out
}

// ModulesInUse lists the service modules that this node must keep: those of the records, and those in node.toml.
func (m *Manager) ModulesInUse() []digest.Digest {
	out := slices.Collect(maps.Keys(m.recordedModules()))
	for _, h := range m.hosts {
		h.mu.Lock()
		out = append(out, modulesOf(h.record)...)
		h.mu.Unlock()
		if locationOf(h.fileCode).isModule() {
			out = append(out, h.fileCode.Module)
		}
	}
	return out
}
