package faultsim

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// refusalTime is how long an ask may wait on a partitioned node for an owner that the node cannot reach.
const refusalTime = 2 * time.Second

// noteUnreachable tells the regions of a partitioned process which peers are silent, as the data plane does.
func (p *process) noteUnreachable() {
	silent := p.monitor.Silent()
	partitioned := func(r protocol.MemberRecord) bool {
		return r.Member == p.self && r.Conditions.Has(protocol.FaultPartition)
	}
	if len(silent) > 0 && !slices.ContainsFunc(p.session.Members(), partitioned) {
		silent = nil
	}
	before := p.unreachable
	p.unreachable, p.relinked = silent, nil
	for _, m := range before {
		switch {
		case slices.Contains(silent, m):
		case p.linked[m]:
			p.peerUp(m)
		default:
			p.peerDown(m)
		}
	}
	if !slices.Equal(before, silent) {
		p.unreachableChanges++
	}
	for _, m := range silent {
		p.w.observe(Disturbed{Global: p.w.now, Kind: DisturbedStream, A: p.self, B: m, Data: true})
		p.eachHost(func() region.Event { return region.PeerUnreachable{Peer: m} })
	}
}

// demandRefusal checks that an ask for an unreachable owner does not wait until its deadline (I28). An ask that
// leaves on a new stream is not the region's any more: the data plane ends it after the next round of probes.
func (c *client) demandRefusal(k ShardKey, ask uint64) {
	p := c.p
	home := func() sharding.Member { return p.session.Record(k.Type, k.Shard).Owner }
	owner, changes := home(), p.unreachableChanges
	if !slices.Contains(p.unreachable, owner) || slices.Contains(p.relinked, owner) {
		return
	}
	var check func()
	pauses := p.pauses
	check = func() {
		switch {
		case c.asks[ask] == nil || home() != owner || p.unreachableChanges != changes:
		case p.pauses != pauses: // a paused process refuses nothing, so its time starts again
			pauses = p.pauses
			p.after(refusalTime, check)
		default:
			p.w.fail("I28", "%v cannot reach %v, and still keeps an ask for %v", p.self, owner, k)
		}
	}
	p.after(refusalTime, check)
}
