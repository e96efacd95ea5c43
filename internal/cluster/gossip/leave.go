package gossip

import (
	"slices"
	"time"

	"github.com/hashicorp/serf/serf"
)

// Who hears by memberlist that a node is gone asks Serf's list why. If that has the node as leaving, it has left; else
// it has failed, and the others wait for it to come back. Two things keep the word of a leave out of that list, both of
// them right after a node's start and on a busy machine:
//
//   - A word of the node's own that it is here, which is on its way when it begins to leave, is the newer one. So a
//     leave waits for it.
//   - Whoever exchanges all members with a node that leaves takes from it the time of its leave as that of a join, and
//     ignores the leave after that. So the node says once more that it goes, as soon as it counts as gone itself.

// Leave tells the others that this node goes; it blocks for a second or two, until the word has spread. Where there are
// no others, not even some that have failed and may come back, it does not wait.
func (c *Cluster) Leave() error {
	select {
	case c.speaking <- struct{}{}:
		defer func() { <-c.speaking }()
	case <-time.After(c.config.BroadcastTimeout): // whoever was to hear that it is here is silent
	}
	isOther := func(m serf.Member) bool { return m.Name != string(c.cfg.Name) && m.Status != serf.StatusLeft }
	if !slices.ContainsFunc(c.serf.Members(), isOther) {
		c.config.LeavePropagateDelay = 0
		return c.serf.Leave()
	}
	ended, said := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(said)
		c.repeatLeave(ended)
	}()
	err := c.serf.Leave()
	close(ended)
	<-said
	return err
}

// repeatLeave says that this node goes, with a newer time, once it has left by its own list. It gives up where that has
// not come about when the leave has ended.
func (c *Cluster) repeatLeave(ended <-chan struct{}) {
	hasLeft := func(m serf.Member) bool { return m.Name == string(c.cfg.Name) && m.Status == serf.StatusLeft }
	tick := time.NewTicker(c.config.MemberlistConfig.GossipInterval)
	defer tick.Stop()
	for isOver := false; !slices.ContainsFunc(c.serf.Members(), hasLeft); {
		if isOver {
			return
		}
		select {
		case <-tick.C:
		case <-ended:
			isOver = true
		}
	}
	if err := c.serf.RemoveFailedNode(string(c.cfg.Name)); err != nil {
		c.cfg.Logger.Debug("gossip could not repeat this node's leave announcement", "error", err)
	}
}
