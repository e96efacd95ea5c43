package region

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// reports is what a region has yet to tell the coordinator and the session. It gathers them during a step, so that one
// message names many shards.
type reports struct {
	out *outbox

	lookups   []sharding.ShardID    // for GetShardHome
	started   []protocol.ShardEpoch // for ShardStarted
	stopped   []protocol.ShardEpoch // for ShardsStopped
	stoppedAt sharding.Instant      // when that was last sent
	renew     bool                  // for RenewNow

	ownedChanged bool             // since the last OwnedChanged
	ownedAt      sharding.Instant // when that was
	stoppingAt   sharding.Instant // when Stopping was last sent; 0: not yet
}

// shardsPerReport is how many shards one ShardsStopped names.
const shardsPerReport = 4096

// flush ends a step. While all shards are stopping, one in each step, it gathers their reports for manyEvery.
func (p *reports) flush(now sharding.Instant, allStopping bool) {
	if len(p.stopped) > 0 && (!allStopping || len(p.stopped) >= shardsPerReport || now >= p.stoppedAt.Add(manyEvery)) {
		p.flushStopped(now)
	}
	if len(p.lookups) > 0 {
		slices.Sort(p.lookups)
		p.out.toCoordinator(&protocol.GetShardHome{Type: p.out.cfg.Type, Shards: slices.Compact(p.lookups)})
		p.lookups = nil
	}
	if len(p.started) > 0 {
		p.out.toCoordinator(&protocol.ShardStarted{Type: p.out.cfg.Type, Shards: p.started})
		p.started = nil
	}
	if p.renew {
		p.renew = false
		p.out.emit(RenewNow{})
	}
}

func (p *reports) flushStopped(now sharding.Instant) {
	for part := range slices.Chunk(p.stopped, shardsPerReport) {
		p.out.toCoordinator(&protocol.ShardsStopped{Type: p.out.cfg.Type, Shards: part})
	}
	p.stopped, p.stoppedAt = nil, now
}

// addStopped reports that a shard is not served under an epoch, and never will be.
func (p *reports) addStopped(id sharding.ShardID, epoch sharding.Epoch) {
	p.stopped = append(p.stopped, protocol.ShardEpoch{Shard: id, Epoch: epoch})
}

// send sends or repeats the report of a stopped shard.
func (p *reports) send(sh *shard, now sharding.Instant) {
	sh.reportedAt = now
	if m, stopped := sh.report.(*protocol.ShardsStopped); stopped {
		p.stopped = append(p.stopped, m.Shards...)
		return
	}
	p.out.toCoordinator(sh.report)
}

// repeatReports repeats all open requests and reports at once, because a coordinator can be reached again.
func (r *Region) repeatReports() {
	for _, id := range r.timers.shards() {
		sh := &r.shards[id]
		sh.askedAt = 0
		r.requestOwner(sh)
		if sh.report != nil {
			r.reports.send(sh, r.now)
		}
	}
	if r.reports.stoppingAt > 0 {
		r.deregister()
	}
}

// requestOwner asks for the shard's owner if something waits for it, at most every AskHomeEvery.
func (r *Region) requestOwner(sh *shard) {
	if !r.needsOwner(sh) {
		sh.askedAt = 0
		return
	}
	if sh.askedAt == 0 || r.now >= sh.askedAt.Add(r.cfg.AskHomeEvery) {
		// If all shards are stopping, the map will soon show where they went.
		if sh.askedAt > 0 || !r.ending || sh.state != stopped {
			r.reports.lookups = append(r.reports.lookups, sh.record.Shard)
		}
		sh.askedAt = max(r.now, 1)
	}
	r.timers.set(sh, sh.askedAt.Add(r.cfg.AskHomeEvery))
}

func (r *Region) needsOwner(sh *shard) bool {
	switch {
	case sh.state == stopped, // a source asks where its shard went
		(sh.wanted || len(sh.unsent) > 0) && !sh.routable(),
		sh.state == idle && len(sh.ahead) > 0:
		return true
	case sh.state == idle && len(sh.arrived) > 0:
		_, ok := r.successor(sh, sh.arrived[0].Epoch)
		return !ok
	}
	return false
}

// deregister sends Stopping once no shard is served. It is repeated until the map shows no shard on this node.
func (r *Region) deregister() {
	if r.started > 0 || r.reports.stoppingAt > 0 && r.owned == 0 {
		return
	}
	r.reports.stoppingAt = max(r.now, 1)
	r.reports.flushStopped(r.now) // first, while the coordinator still knows the region
	r.out.toCoordinator(&protocol.Stopping{Types: []sharding.TypeName{r.cfg.Type}})
}
