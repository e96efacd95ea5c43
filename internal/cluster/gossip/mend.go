package gossip

import (
	"maps"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/droverhq/drover/internal/base/sys"
)

// Two lists of members are kept: memberlist's, by probes, of who lives, and Serf's, by words of members and
// operators, of who has left or was forgotten. Serf applies a word that arrives late to a node that is back: it
// then shows as leaving, or is erased from the list a few seconds after its return, and nothing puts it in again
// while it lives. So what lives by memberlist and not by Serf is handed to Serf once more, as if memberlist had
// just seen it, and the other way round.
//
// Serf takes a member from memberlist under memberlist's lock alone, and so does this: mend announces its own node,
// and amend, which that calls with the lock held, hands the members over.

const mendEvery = 500 * time.Millisecond

// mend compares both lists, as long as the node runs.
func (c *Cluster) mend() {
	tick := sys.NewTicker(mendEvery)
	defer tick.Stop()
	since := map[string]time.Time{} // when a member was first seen to differ
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-tick.C:
		}
		if c.serf.State() != serf.SerfAlive {
			return // this node leaves
		}
		var back []*memberlist.Node
		back, since = c.compare(since)
		if len(back) == 0 {
			continue
		}
		c.amends.Store(&back)
		if err := c.Update(func(*Info) {}); err != nil {
			c.cfg.Logger.Debug("gossip could not announce this node", "error", err)
		}
	}
}

// compare gives the members that live and that Serf has as gone, and since when members differ. One that lives no
// more by memberlist alone, it takes from Serf's list itself.
func (c *Cluster) compare(since map[string]time.Time) (back []*memberlist.Node, differ map[string]time.Time) {
	statuses := map[string]serf.MemberStatus{}
	for _, m := range c.serf.Members() {
		statuses[m.Name] = m.Status
	}
	differ = map[string]time.Time{}
	differsFor := func(name string) time.Duration {
		if differ[name] = since[name]; differ[name].IsZero() {
			differ[name] = time.Now()
		}
		return time.Since(differ[name])
	}
	living := map[string]bool{}
	for _, n := range c.serf.Memberlist().Members() {
		living[n.Name] = true
		status, known := statuses[n.Name]
		belated := c.cameLeaving(n.Name)
		switch {
		case known && status == serf.StatusAlive:
			if _, differed := since[n.Name]; differed || belated { // Serf tells nobody that a member leaves no more
				c.poke()
			}
		case known && status == serf.StatusLeaving && !belated && differsFor(n.Name) < c.leaveTakes: // it may leave indeed
		default:
			back = append(back, n)
		}
	}
	c.mu.Lock()
	maps.DeleteFunc(c.belated, func(name string, _ bool) bool { return !living[name] })
	c.mu.Unlock()
	for name, status := range statuses {
		if status == serf.StatusAlive && !living[name] && differsFor(name) >= mendEvery {
			c.delegate.NotifyLeave(&memberlist.Node{Name: name})
		}
	}
	return back, differ
}

// cameLeaving says, once, that a member was leaving when it joined: the word of its leave is older than its return.
func (c *Cluster) cameLeaving(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	came := c.belated[name]
	delete(c.belated, name)
	return came
}

// amend hands the members that mend has found to Serf. It is called with memberlist's lock held.
func (c *Cluster) amend() {
	back := c.amends.Swap(nil)
	if back == nil {
		return
	}
	for _, n := range *back {
		c.cfg.Logger.Debug("a member that had left or was forgotten is alive and rejoins gossip", "node", n.Name)
		c.delegate.NotifyJoin(n)
	}
}
