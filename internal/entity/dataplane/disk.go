package dataplane

import (
	"context"
	"errors"
	"time"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
)

// Disk is the store on this node's disk, as the session reports it to the coordinator.
type Disk interface {
	// Count says how far the store has come.
	Count() protocol.StoreCount
	// Begin makes the number of a start durable.
	Begin(ctx context.Context, start uint64) error
	// Confirm persists a count that the log has recorded. It does not block.
	Confirm(protocol.ConfirmedCount)
	// Refuses says why it takes no changes at present; nil: it takes them.
	Refuses() error
}

// Replication keeps the replicas of shards equal, as the map assigns them. None of its methods may block.
type Replication interface {
	MapChanged(replication.MapChanged)
	MapAdvanced(replication.MapAdvanced)
	Upgrade()
	Measure(*protocol.NodeLoad)
}

// notifyReplication passes on a change of the map, before the region hears of it and opens a log.
func (p *Plane) notifyReplication(c session.ToRegion) {
	changed, is := c.Event.(session.MapChanged)
	if is && p.cfg.OnShards != nil {
		p.cfg.OnShards(c.Type, changed.Records)
	}
	if !is || p.cfg.Replication == nil {
		return
	}
	for _, g := range p.cfg.Session.Regions {
		if g.Type == c.Type && g.Persistence == protocol.PersistEmbedded {
			ev := replication.MapChanged{Type: c.Type, Shards: p.session.NumShards(c.Type), Records: changed.Records}
			if ev.KeySeparator = p.session.KeySeparator(c.Type); changed.Layout != nil {
				ev.Initial = changed.Layout.Initial()
			}
			p.cfg.Replication.MapChanged(ev)
		}
	}
}

// ToLeader sends a message to the leader. Whoever needs an answer repeats it.
func (p *Plane) ToLeader(m protocol.Message) {
	frame, err := protocol.AppendFrameUnder(p.version(), nil, m)
	if to := p.leader.Load(); to != nil && (err != nil || p.cfg.Sender.SendControl(*to, frame) != nil) {
		p.counts.SendErrors.Add(1)
	}
}

// beginRetry is the pause before a store is told again to begin.
const beginRetry = 200 * time.Millisecond

// reportStoreCount gives the session the count of the store, if that has changed. It precedes each event, so that a
// renewal has the count of all that has left this node before.
func (p *Plane) reportStoreCount() {
	if p.cfg.Disk == nil {
		return
	}
	if now := p.cfg.Disk.Count(); p.counted == nil || *p.counted != now {
		p.counted = &now
		for _, c := range p.session.Step(p.cfg.Now(), session.StoreCounted{Count: now}) {
			p.do(c)
		}
	}
}

// beginStore has the store begin. Without that the node gets no lease, so it tries until the disk takes it.
func (p *Plane) beginStore(start uint64) {
	p.beginning.Add(1)
	defer p.beginning.Add(-1)
	for told := false; ; told = true {
		err := p.cfg.Disk.Begin(p.ctx, start)
		if err == nil || errors.Is(err, journal.ErrFenced) { // a later start has begun
			p.post(session.Ticked{})
			return
		}
		if !told && p.ctx.Err() == nil {
			p.cfg.Logger.Warn("this node gets no lease until its store accepts writes", "error", err)
		}
		select {
		case <-time.After(beginRetry):
		case <-p.ctx.Done():
			return
		}
	}
}
