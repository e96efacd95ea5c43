package region

import (
	"slices"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// state is what this node is to a shard.
//
//	idle --the map names this node--> granted --StartShard, and the lease covers it--> serving
//	serving --HandOff or RegionStopped--> stopping --ShardStopped, and no reply waits--> stopped
//	granted --HandOff and StartShard, or RegionStopped--> stopped
//	granted, serving or stopping --KillShard--> stopped
//	any state --the map shows another owner or epoch--> idle
//
// Only a serving shard starts messages, and only an idle one forwards them. In the other states they wait in arrived.
// A shard's last numbers are therefore final when it reports its handoff.
type state uint8

const (
	idle     state = iota // not the owner
	granted               // the owner by the map
	serving               // its entities run, unless it is suspended
	stopping              // its entities are ending
	stopped               // repeats its report until the map changes
)

// ownership is this node's present or last ownership of a shard.
type ownership struct {
	state     state
	epoch     sharding.Epoch
	chain     sharding.Epoch   // see ordering.Overtaken
	granted   uint64           // the log index of the grant
	grantedAt sharding.Instant // when this node learned of it
	retired   sharding.Epoch   // no epoch up to this is ever served again
	filled    sharding.Epoch   // under which a split filled the shard on this node

	hasStartShard  bool // the StartShard of epoch has come
	started        bool // after StartLocal, until KillLocal or the end of StopLocal
	suspended      bool // see lease
	fenced         bool // the map has shown it as Fenced
	handOffPending bool // HandOff came before StartShard, and completes when that does
	stopPending    bool // ShardStopped came while replies wait for the lease

	report     protocol.Message // HandOffComplete or ShardsStopped, while it is stopped
	reportedAt sharding.Instant
}

// active reports whether messages may start.
func (o *ownership) active() bool { return o.state == serving && !o.suspended }

func (sh *shard) generation() protocol.ShardEpoch {
	return protocol.ShardEpoch{Shard: sh.record.Shard, Epoch: sh.epoch}
}

// followRecords applies the records of a map. It ignores those older than what ShardHome or StartShard has told.
func (r *Region) followRecords(ev session.MapChanged) {
	listed := map[sharding.ShardID]bool{}
	for _, rec := range ev.Records {
		sh := r.shard(rec.Shard)
		if sh == nil {
			continue
		}
		if ev.Full {
			listed[rec.Shard] = true
		}
		if rec.Epoch >= sh.record.Epoch {
			r.observe(sh, rec)
		}
	}
	if !ev.Full {
		return
	}
	for i := range r.shards {
		sh := &r.shards[i]
		if listed[sh.record.Shard] || sh.record.Epoch == 0 || sh.record.Granted > ev.Revision.Index {
			continue
		}
		r.observe(sh, protocol.ShardRecord{Shard: sh.record.Shard, Epoch: sh.record.Epoch})
	}
}

// observe applies the newest record of a shard. It may take the shard away, fence it, or grant it to this node.
func (r *Region) observe(sh *shard, rec protocol.ShardRecord) {
	mine := rec.Owner == r.cfg.Self
	if sh.record.Owner == r.cfg.Self {
		r.owned--
	}
	if mine {
		r.owned++
	}
	r.splits.noteEnd(sh, rec, &r.out)
	sh.record = rec
	sh.notePartition(r.peers.partitioned)
	r.splits.noteChange(sh)
	delete(r.peers.gone, rec.Owner)
	if !mine && !rec.Owner.IsZero() {
		sh.receiver.StopHolding()
	}
	switch {
	case sh.state == idle:
	case !mine || rec.Epoch != sh.epoch:
		r.supersede(sh)
	case rec.State == protocol.Fenced && !sh.fenced:
		sh.fenced = true
		r.suspend(r.shards[rec.Shard : rec.Shard+1])
	}
	if sh.state == idle && mine && r.cfg.Hosts && !r.ending && rec.Epoch > sh.retired && sh.routable() {
		r.grant(sh)
	}
	r.catchUp(sh)
	r.processArrived(sh) // numbered messages go before those that get a number now
	r.reroute(sh)
}

// supersede makes a shard idle. Its entities are killed, so that no reply of theirs leaves (I1).
func (r *Region) supersede(sh *shard) {
	if r.cfg.Off.EpochCheck && sh.started {
		return
	}
	if sh.started {
		r.reports.addStopped(sh.record.Shard, sh.epoch)
	}
	r.kill(sh)
	sh.retire(r.now)
	sh.state, sh.report, sh.handOffPending, sh.closedDue = idle, nil, false, true
	sh.receiver.Superseded(sh.record.Owner.IsZero())
}

// kill drops a shard's entities, and the replies that wait for the lease.
func (r *Region) kill(sh *shard) {
	if sh.started {
		r.setStarted(sh, false)
		r.out.emit(KillLocal{Shard: sh.record.Shard, Epoch: sh.epoch})
	}
	r.stats.Effects += uint64(len(r.buffers.takeEffects(sh)))
}

// retire ends the service under the shard's epoch for good.
func (sh *shard) retire(now sharding.Instant) {
	sh.retired = max(sh.retired, sh.epoch)
	sh.stopServing(now)
}

// stopServing puts the held messages in front of the queue, from where they will be forwarded.
func (sh *shard) stopServing(now sharding.Instant) {
	sh.local = false
	held := sh.receiver.TakeHeld(now)
	if len(held) > 0 {
		sh.arrived = append(held, sh.arrived...)
	}
}

func (r *Region) setStarted(sh *shard, started bool) {
	sh.started, r.reports.ownedChanged, r.lease.extended = started, true, nil
	if started {
		r.started++
	} else {
		r.started--
	}
}

// grant makes an idle shard granted.
func (r *Region) grant(sh *shard) {
	rec := &sh.record
	sh.ownership = ownership{
		state: granted, epoch: rec.Epoch, chain: rec.Chain, granted: rec.Granted, grantedAt: r.now,
		retired: sh.retired, filled: sh.filled,
	}
	if rec.Split == protocol.SplitPreparing || rec.Split == protocol.SplitFilling {
		sh.filled = sh.epoch
	}
	sh.arrived = slices.DeleteFunc(sh.arrived, func(m ordering.Message) bool {
		if m.Deliver == nil || !ordering.Overtaken(m.Deliver, sh.chain) {
			return false
		}
		r.buffers.free(sh, chargeOf(m.Deliver))
		r.refuse(sh, m, DeadOvertaken)
		return true
	})
	for i := range sh.arrived { // they wait for this ownership now
		if m := &sh.arrived[i]; m.Deliver != nil {
			m.Epoch = max(m.Epoch, sh.epoch)
		}
	}
	r.reports.renew = true
}

// tryStart makes a granted shard serving, if it has its StartShard and the lease covers it.
func (r *Region) tryStart(sh *shard) {
	if sh.state != granted || !sh.hasStartShard || !r.lease.covers(sh, r.now) {
		return
	}
	sh.state = serving
	r.setStarted(sh, true)
	r.splits.noteChange(sh)
	r.out.emit(StartLocal{Shard: sh.record.Shard, Epoch: sh.epoch})
	r.out.emit(ExtendLocal{Shards: []protocol.ShardEpoch{sh.generation()}, Until: r.lease.until})
	r.reports.started = append(r.reports.started, sh.generation())
	r.serveBacklog(sh)
}

// ordered carries out a directive that the session has accepted.
func (r *Region) ordered(d protocol.Directive) {
	switch d := d.(type) {
	case *protocol.ShardHome:
		if sh := r.shard(d.Shard.Shard); sh != nil && d.Shard.Epoch > sh.record.Epoch {
			r.observe(sh, d.Shard)
		}
	case *protocol.StartShard:
		if sh := r.shard(d.Shard.Shard); sh != nil && d.Shard.Owner == r.cfg.Self {
			r.startShard(sh, d)
		}
	case *protocol.HandOff:
		if sh := r.shard(d.Shard); sh != nil {
			r.handOff(sh, d)
		}
	case *protocol.KillShard:
		if sh := r.shard(d.Shard); sh != nil {
			r.killShard(sh, d)
		}
	}
	if len(r.reports.stopped) > 0 { // a directive is answered at once
		r.reports.flushStopped(r.now)
	}
}

func (r *Region) startShard(sh *shard, d *protocol.StartShard) {
	if d.Shard.Epoch > sh.record.Epoch {
		r.observe(sh, d.Shard)
	}
	switch {
	case sh.state == idle || sh.epoch != d.Shard.Epoch: // not to be served here, now or ever
		if sh.record.Epoch >= d.Shard.Epoch {
			sh.retired = max(sh.retired, d.Shard.Epoch)
		}
		r.reports.addStopped(sh.record.Shard, d.Shard.Epoch)
	case sh.state == granted && !sh.hasStartShard:
		sh.hasStartShard = true
		sh.receiver.TakeOver(r.quota, d, !r.peers.isGone(d.Shard.Source) && !r.cfg.Off.Holds, r.now)
		if sh.handOffPending {
			r.completeHandOff(sh)
			return
		}
		r.tryStart(sh)
		if !sh.started {
			r.lease.awaitingLong = append(r.lease.awaitingLong, sh.record.Shard)
			r.reports.renew = true
		}
	case sh.started:
		r.reports.started = append(r.reports.started, sh.generation())
	}
}

// handOff begins a handoff, once and only of what is owned. Any other HandOff is answered at once (I10).
func (r *Region) handOff(sh *shard, d *protocol.HandOff) {
	refusal := &protocol.HandOffRefused{
		Type: r.cfg.Type, Shard: d.Shard, Asked: d.Epoch, Owner: sh.record.Owner, Epoch: sh.record.Epoch,
	}
	switch {
	case sh.state == idle || sh.epoch != d.Epoch:
		r.out.toCoordinator(refusal)
	case sh.state == granted && sh.hasStartShard:
		r.completeHandOff(sh)
	case sh.state == granted:
		sh.handOffPending = true // without StartShard it does not know the last numbers
		r.out.toCoordinator(refusal)
	case sh.state == serving:
		r.beginStop(sh, true)
	case sh.state == stopped && sh.report != nil:
		r.reports.send(sh, r.now)
	default:
		r.out.toCoordinator(refusal)
	}
}

// beginStop makes a serving shard stopping.
func (r *Region) beginStop(sh *shard, handOff bool) {
	sh.state = stopping
	sh.stopServing(r.now)
	r.out.emit(StopLocal{Shard: sh.record.Shard, Epoch: sh.epoch, HandOff: handOff})
}

// shardStopped follows the durable end of all entities of a shard.
func (r *Region) shardStopped(ev ShardStopped) {
	sh := r.shard(ev.Shard)
	if sh == nil || sh.state != stopping || sh.epoch != ev.Epoch {
		return
	}
	sh.stopPending = len(sh.effects) > 0
	if sh.stopPending {
		return // no reply may leave after the handoff, so that waits for the lease too
	}
	r.setStarted(sh, false)
	if r.ending {
		r.completeStop(sh, nil)
		r.deregister()
		return
	}
	r.completeHandOff(sh)
}

// completeHandOff makes a shard stopped, and reports the last number of each sender for the next owner.
func (r *Region) completeHandOff(sh *shard) {
	r.completeStop(sh, &protocol.HandOffComplete{
		Type: r.cfg.Type, Shard: sh.record.Shard, Epoch: sh.epoch, Senders: sh.receiver.Handover(),
	})
}

// completeStop makes a shard stopped. Without a report of a handoff, it reports ShardsStopped.
func (r *Region) completeStop(sh *shard, report protocol.Message) {
	if report == nil {
		report = &protocol.ShardsStopped{Type: r.cfg.Type, Shards: []protocol.ShardEpoch{sh.generation()}}
	}
	sh.retire(r.now)
	sh.state, sh.report = stopped, report
	r.reports.send(sh, r.now)
	r.requestOwner(sh) // which sets its timer
}

// killShard ends an ownership whose handoff has timed out. The epoch is never served again, even if the map has yet to
// show it.
func (r *Region) killShard(sh *shard, d *protocol.KillShard) {
	if sh.state != idle && sh.epoch == d.Epoch && sh.state != stopped {
		r.kill(sh)
		r.completeStop(sh, nil)
		return
	}
	sh.retired = max(sh.retired, d.Epoch)
	r.reports.addStopped(d.Shard, d.Epoch)
}

// stopAll stops every shard without a handoff. The region goes on routing.
func (r *Region) stopAll() {
	if r.ending {
		return
	}
	r.ending = true
	for i := range r.shards {
		switch sh := &r.shards[i]; sh.state {
		case serving:
			r.beginStop(sh, false)
		case granted:
			r.completeStop(sh, nil)
		}
	}
	r.deregister()
}
