package peers

import (
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/sharding"
)

// suspectFor is how long a node whose connection broke may have come back as another process.
const suspectFor = 10 * time.Second

// HearBreak takes that a connection to a member broke, or did not come about. Gossip may have it as up for a while.
func (p *Peers) HearBreak(m sharding.Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearBroken()
	p.broken[m] = time.Now()
}

// Broken lists the members to which a connection has failed recently, in no order.
func (p *Peers) Broken() []sharding.Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearBroken()
	return slices.Collect(maps.Keys(p.broken))
}

// clearBroken forgets those who have not come back as another process in time; mu is held.
func (p *Peers) clearBroken() {
	for m, at := range p.broken {
		if time.Since(at) > suspectFor {
			delete(p.broken, m)
		}
	}
}

// Missing lists the coordinators that are away, or whose process may have gone. It leaves out those at whose address
// another member is by now.
func (p *Peers) Missing() (missing []gossip.Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearBroken()
	isAway := func(m gossip.Member) bool {
		_, broke := p.broken[m.Identity()]
		return broke || m.Status == gossip.Failed || m.Status == gossip.Left
	}
	taken := map[string]bool{}
	for _, m := range p.members {
		taken[m.Transport] = taken[m.Transport] || !isAway(m)
	}
	for _, m := range p.members {
		isServer := m.Name != p.self.Node && !m.Server.IsZero() && m.Transport != ""
		if isServer && isAway(m) && !taken[m.Transport] {
			missing = append(missing, m)
		}
	}
	return missing
}
