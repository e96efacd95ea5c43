package membership

import (
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// After its drain, a node only forwards requests. It does so until a load balancer has noticed the shutdown, and then
// until the open requests have ended. Other nodes may stop meanwhile, so that no owner can come.

// isServed reports whether another node that is up satisfies a condition.
func (d *Drainer) isServed(by func(protocol.MemberRecord) bool) bool {
	return slices.ContainsFunc(d.peers.Registered(), func(m protocol.MemberRecord) bool {
		return m.Member.Node != d.self.Node && d.peers.IsUp(m.Member) && by(m)
	})
}

// hasHost reports whether another node can take the shards of a type.
func (d *Drainer) hasHost(t sharding.TypeName) bool {
	return d.isServed(func(m protocol.MemberRecord) bool { return m.Accepts(t) })
}

// markUnhosted fails the requests that wait for a shard which no node can take.
func (d *Drainer) markUnhosted() {
	for _, t := range d.types {
		if !d.hasHost(t.Type) {
			d.regions.MarkNoSuccessor(t.Type)
		}
	}
}

// WatchHosts follows Drain, and fails the waiting requests of each type that loses its last host, until ctx ends.
func (d *Drainer) WatchHosts(ctx context.Context) {
	hosted := map[sharding.TypeName]time.Time{} // when each had a host last
	for began := time.Now(); wait.For(ctx, pollInterval) == nil; {
		for _, t := range d.types {
			if d.hasHost(t.Type) {
				hosted[t.Type] = time.Now()
			} else if min(time.Since(began), time.Since(hosted[t.Type])) > successorTimeout {
				d.regions.MarkNoSuccessor(t.Type)
			}
		}
	}
}

// Forward returns when ctx ends, or no node is left to forward to.
func (d *Drainer) Forward(ctx context.Context) {
	stays := func(m protocol.MemberRecord) bool { return !m.Draining }
	for logged := false; ctx.Err() == nil && d.isServed(stays); logged = true {
		if !logged {
			d.log.Info("forwarding requests until load balancers have noticed the shutdown",
				"setting", "shutdown_delay")
		}
		_ = wait.For(ctx, pollInterval) // the loop ends with the context
	}
}
