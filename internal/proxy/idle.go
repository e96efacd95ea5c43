package proxy

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/proxy/idle"
	"github.com/droverhq/drover/sharding"
)

// scanInterval is the least time between two scans of all keys. A paced rebalance asks far more often, but the
// repeated questions about one shard are further apart.
const scanInterval = 200 * time.Millisecond

// departures are the shards that the leader wants to move. Package idle decides when they may. Proxy.mu guards
// them.
type departures struct {
	table idle.Table
	// usage has each shard with keys as of scannedAt, and the exchanges that have begun since. So it may overstate the
	// use of a shard, but misses none. It is nil while no move waits, so that requests then pay nothing for it.
	usage     map[protocol.ShardEpoch]*usage
	scannedAt time.Time
	// unreleased has the last epoch in which the release of a key of each shard has failed.
	unreleased map[sharding.ShardID]sharding.Epoch
	// waited has the last handoff of each shard that had keys.
	waited map[sharding.ShardID]handoffWait
}

// handoffWait is the longest time for which a key of a shard has only waited, for its clients and its server.
type handoffWait struct {
	epoch   sharding.Epoch
	longest time.Duration
}

// usage is that of a shard of which the server has a key.
type usage struct {
	streams  bool
	requests []*exchange       // some may have ended or become streams
	sessions map[*key]struct{} // some may have ended; empty unless moves wait for streams
}

// AnswerIdle tells the leader which shards may move now.
func (p *Proxy) AnswerIdle(ask *protocol.AskIdle) *protocol.ShardsIdle {
	p.mu.Lock()
	defer p.mu.Unlock()
	d, now := &p.departures, time.Now()
	if d.usage == nil || now.Sub(d.scannedAt) >= scanInterval {
		d.scan(now, p.keys)
	}
	return d.table.Answer(now, p.movePolicy(), ask, p.useLocked)
}

// scan rebuilds usage.
func (d *departures) scan(now time.Time, keys map[string]*key) {
	d.usage, d.scannedAt = map[protocol.ShardEpoch]*usage{}, now
	for _, k := range keys {
		if !k.lastUsed.IsZero() {
			d.usageOf(k).noteSession(k)
		}
		for x := range k.exchanges {
			d.note(x)
		}
	}
}

// Waiting returns how many shards wait to be idle, and the longest time that one of them may still wait.
func (p *Proxy) Waiting() (shards int, longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.departures.table.Waiting(time.Now(), p.movePolicy())
}

// Unreleased reports whether the server may still have a key of a shard that has stopped.
func (p *Proxy) Unreleased(se protocol.ShardEpoch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.departures.unreleased[se.Shard] == se.Epoch
}

// Waited returns how much of the handoff of a shard that has stopped was only a wait.
func (p *Proxy) Waited(se protocol.ShardEpoch) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.departures.waited[se.Shard]; w.epoch == se.Epoch {
		return w.longest
	}
	return 0
}

func (p *Proxy) noteWaited(se protocol.ShardEpoch, waited time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.departures.waited[se.Shard]; w.epoch < se.Epoch || w.epoch == se.Epoch && w.longest < waited {
		p.departures.waited[se.Shard] = handoffWait{se.Epoch, waited}
	}
}

// inheritUnreleased marks the child of a marked shard, because the key may now be the child's.
func (p *Proxy) inheritUnreleased(parent, child protocol.ShardEpoch) {
	if p.Unreleased(parent) {
		p.markUnreleased(child)
		p.inheritCopies(parent, child)
	}
}

func (p *Proxy) markUnreleased(se protocol.ShardEpoch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &p.departures
	d.unreleased[se.Shard] = max(d.unreleased[se.Shard], se.Epoch)
}

// holdsLocked reports whether a new exchange has to wait for a move of its key's shard.
func (p *Proxy) holdsLocked(k *key) bool {
	d := &p.departures
	if d.usage == nil {
		return false
	}
	now := time.Now()
	if !d.table.Active(now) {
		d.usage = nil
		return false
	}
	return d.table.Holds(now, p.movePolicy(), k.shardEpoch(), p.useLocked)
}

// note adds an exchange to the usage of its shard.
func (d *departures) note(x *exchange) {
	if d.usage != nil {
		u := d.usageOf(x.key)
		u.requests = append(u.requests, x)
		u.noteSession(x.key)
	}
}

func (d *departures) usageOf(k *key) *usage {
	se := k.shardEpoch()
	if d.usage[se] == nil {
		d.usage[se] = &usage{}
	}
	return d.usage[se]
}

func (p *Proxy) useLocked(se protocol.ShardEpoch) idle.Use {
	u := p.departures.usage[se]
	if u == nil {
		return idle.Use{}
	}
	var oldest time.Time
	u.requests = slices.DeleteFunc(u.requests, func(x *exchange) bool {
		_, open := x.key.exchanges[x]
		if stream := x.stream.Load(); !open || stream {
			u.streams = u.streams || open
			return true
		}
		if oldest.IsZero() || x.began.Before(oldest) {
			oldest = x.began
		}
		return false
	})
	newest, crowded := u.newestSession(time.Now())
	return idle.Use{Keys: true, Streams: u.streams, Oldest: oldest, Newest: newest, Crowded: crowded}
}

func (p *Proxy) movePolicy() idle.Policy {
	cfg := &p.cfg.Type.Proxy
	policy := idle.Policy{
		MoveWait: cfg.MoveWait,
		Streams:  cfg.WaitFor != config.WaitForRequests, Keys: cfg.WaitFor == config.WaitForKeys,
	}
	if end := p.waitsEnd.Load(); end != nil {
		policy.End = *end
	}
	return policy
}
