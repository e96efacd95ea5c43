package gossip

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/droverhq/drover/sharding"
)

// Serf's own snapshot forgets who has left, and is tried once, at the start; a member that has been away for a day
// is taken out of its list, and nobody looks for it any more. When a whole cluster ends and starts again, or is cut
// in two for a weekend, that is not enough. So this node remembers the gossip addresses of
//
//   - all members that were known before its start, those that had left too: each node saw others leave, and the
//     first one up finds nobody;
//   - the coordinators that Serf has given up: without them neither half of a cut cluster may have a majority.
//
// It looks for them, and for what gossip.join names, as long as they are not seen and no operator has forgotten them.

// remember updates the memory with the members that are known now. Who was known before the start, or is missed,
// stays; who was seen and is gone, as it was forgotten or has left long ago, goes.
func (c *Cluster) remember(members []Member) {
	c.mu.Lock()
	live := map[string]bool{}
	seen := map[sharding.NodeID]bool{c.cfg.Name: true}
	for _, m := range members {
		seen[m.Name] = true
		live[m.Gossip] = m.Status == Up || live[m.Gossip]
	}
	// Where another member lives, a missing one does not any more.
	c.unseen = slices.DeleteFunc(c.unseen, func(k known) bool { return seen[k.name] || live[k.gossip] })
	next := slices.Clone(c.unseen)
	for _, m := range members {
		if m.Name != c.cfg.Name {
			next = append(next, known{m.Name, m.Gossip})
		}
	}
	same := c.remembered != nil && slices.Equal(next, c.remembered)
	c.mu.Unlock()
	if c.cfg.Remember == "" || same {
		return
	}
	if err := next.write(c.cfg.Remember); err != nil { // it is tried again within seconds
		if ok, hidden := c.limit.Pass(c.cfg.Remember); ok {
			c.cfg.Logger.Warn("cannot save the member addresses; after a restart this node would use only gossip.join",
				"error", err, "repeated", hidden, "hint", "free space on the disk of data_dir")
		}
		return
	}
	if next == nil {
		next = memory{}
	}
	c.mu.Lock()
	c.remembered = next
	c.mu.Unlock()
}

// eventForget is the user event by which a node tells that an operator has forgotten a member; its payload is the
// name. A node of a version that does not know it ignores it.
const eventForget = "drover:forget"

// note takes from Serf's events what the list of members does not show: why one has gone from it.
func (c *Cluster) note(e serf.Event) {
	switch e := e.(type) {
	case serf.UserEvent:
		if e.Name == eventForget {
			c.abandon(sharding.NodeID(e.Payload))
			c.hide(string(e.Payload))
		}
	case serf.MemberEvent:
		for _, m := range e.Members {
			switch {
			case e.Type == serf.EventMemberJoin && m.Status == serf.StatusLeaving:
				c.mu.Lock()
				c.belated[m.Name] = true
				c.mu.Unlock()
			case e.Type == serf.EventMemberReap && m.Status == serf.StatusFailed: // else it was forgotten, or had left
				c.miss(m)
			}
		}
	}
}

// hide takes a forgotten member that has left out of Members. Serf's own removal is a single broadcast, which a node
// can miss, whereas nodes exchange their user events.
func (c *Cluster) hide(name string) {
	hidden := map[string]string{}
	var before map[string]string
	if last := c.hidden.Load(); last != nil {
		before = *last
	}
	for _, m := range c.serf.Members() {
		process := m.Tags[tagIncarnation]
		if m.Status == serf.StatusLeft && (m.Name == name || before[m.Name] == process) {
			hidden[m.Name] = process
		}
	}
	c.hidden.Store(&hidden)
}

// miss begins to look for a member that Serf has given up. Others than coordinators find the cluster again themselves.
func (c *Cluster) miss(m serf.Member) {
	if m.Tags[tagServer] == "" || m.Name == string(c.cfg.Name) {
		return
	}
	c.mu.Lock()
	c.unseen.add(sharding.NodeID(m.Name), gossipOf(m))
	c.mu.Unlock()
	c.cfg.Logger.Warn("a coordinator has been down for a long time; retrying it periodically",
		"node", m.Name, "gossip", gossipOf(m), "hint", "if it never comes back: drover cluster forget "+m.Name)
}

// abandon ends the look for a member.
func (c *Cluster) abandon(name sharding.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unseen.drop(name)
}

const (
	seekFirst = 250 * time.Millisecond // between two looks, doubled each time
	seekMost  = 30 * time.Second
	seekFew   = 4 // addresses a look, once this node has company
)

// seek looks for those who are missing: often after the start, then gently, as long as the node runs.
func (c *Cluster) seek() {
	most := seekMost
	if c.cfg.Fast {
		most = seekFirst
	}
	t := newTries(c.ctx, c)
	for wait := seekFirst; ; wait = min(2*wait, most) {
		failed := map[string]error{}
		for until := time.Now().Add(wait); ; {
			met, err := t.wait(time.Until(until), failed)
			if err != nil {
				return
			}
			if met == "" {
				break
			}
			c.announce(c.ctx, met)
		}
		if c.serf.State() != serf.SerfAlive {
			return // this node leaves
		}
		if !c.announced.Load() { // others may have found this node, or Serf's snapshot them
			if met := c.anybody(); met != "" {
				c.announce(c.ctx, met)
			}
		}
		if c.announceMoved(c.ctx) != nil {
			c.cfg.Logger.Debug("gossip could not announce this node's new address")
		}
		c.sayStrangers(failed)
		side := mostMissing
		if !c.isAlone() {
			side = seekFew
		}
		t.begin(c.missing(c.ctx), side)
	}
}

// anybody gives the address of a member that lives; empty: there is none.
func (c *Cluster) anybody() string {
	for _, m := range c.serf.Members() {
		if m.Status == serf.StatusAlive && m.Name != string(c.cfg.Name) {
			return gossipOf(m)
		}
	}
	return ""
}

// missing gives the addresses at which somebody may be who is not a member now.
func (c *Cluster) missing(ctx context.Context) (addresses []string) {
	if c.joined.Load() && len(c.cfg.Join) > 0 { // else Join is at it
		addresses, _ = c.lookUp(ctx)
	}
	c.mu.Lock()
	for _, k := range c.unseen {
		addresses = append(addresses, k.gossip)
	}
	c.mu.Unlock()
	live := map[string]bool{c.Advertised(): true}
	for _, m := range c.serf.Members() {
		if m.Status == serf.StatusAlive {
			live[gossipOf(m)] = true
		}
	}
	slices.Sort(addresses)
	return slices.DeleteFunc(slices.Compact(addresses), func(a string) bool { return live[a] })
}

// sayStrangers tells of another cluster at an address that was looked at: two that were founded from one list never
// become one by themselves.
func (c *Cluster) sayStrangers(failed map[string]error) {
	for address, err := range failed {
		if other, ok := errors.AsType[*OtherClusterError](c.refusalIn(err)); ok &&
			(c.joined.Load() || len(c.cfg.Join) == 0) {
			if ok, hidden := c.limit.Pass("stranger " + address); ok {
				c.cfg.Logger.Warn("another cluster answers at an address that belonged to this one or is named by "+
					"gossip.join",
					"address", address, "error", other, "repeated", hidden)
			}
			continue
		}
		text, _, _ := strings.Cut(err.Error(), "\n")
		c.cfg.Logger.Debug("a missing member does not answer yet", "address", address, "error", text)
	}
}
