package membership

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/sharding"
)

// A node that has given up its vote and all its replicas says so in its gossip tags. Once it has exited, the leader
// forgets it, as an operator would. The tag is only a hint: forgetting a node deletes no state, and is refused while
// the node runs or may hold a lease.

// forgetAfter is how long a node that has left is still listed.
const forgetAfter = 10 * time.Second

// announceDeparture asks to be forgotten after the shutdown.
func (l *Leaver) announceDeparture() {
	l.log.Info("this node has left the cluster: its data_dir is no longer needed")
	if err := l.gossip.Update(func(i *gossip.Info) { i.Departed = true }); err != nil {
		l.log.Warn("this node may stay in the list of members", "error", err,
			"hint", "drover cluster forget "+string(l.self.Node))
	}
}

// neededReplicas counts the shards that still depend on this node's disk.
func (l *Leaver) neededReplicas() (count int) {
	own := volumeOf(l.peers, l.self)
	for _, name := range l.embedded {
		shards, _ := l.regions.Records(name)
		for s := range session.Allocated(shards) {
			unknown := own.IsZero() && l.hasStore // its lease has expired
			if unknown || s.Owner == l.self || !own.IsZero() && (s.Awaits == own || s.Copies.Has(own)) {
				count++
			}
		}
	}
	return count
}

// forgetDeparted runs on every coordinator until ctx ends, and acts on the leader.
func (r *Remover) forgetDeparted(ctx context.Context) {
	tick := time.NewTicker(forgetAfter)
	defer tick.Stop()
	var before map[sharding.Member]bool // those that had exited at the last tick
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		exited := map[sharding.Member]bool{}
		for _, m := range r.peers.Members() {
			if !m.Departed || m.Status != gossip.Left && m.Status != gossip.Failed {
				continue
			}
			exited[m.Identity()] = true
			now, _ := r.peers.Named(m.Name) // it may have restarted while the previous one was forgotten
			if !before[m.Identity()] || now.Identity() != m.Identity() || !r.raft.Leads() {
				continue
			}
			if err := r.Forget(ctx, m.Name); err != nil {
				r.log.Debug("a node that has left is not forgotten yet", "node", m.Name, "error", err)
			} else {
				r.log.Info("a node that has left is forgotten", "node", m.Name)
			}
		}
		before = exited
	}
}
