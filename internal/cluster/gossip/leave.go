package gossip

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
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
//
// Gossip may also miss a member. Each message goes to a few random nodes, and those that have left, or do not know the
// sender yet, do not pass it on. So the node finally tells the members directly.

const (
	maxTold     = 32 // members that a leaving node tells directly; any others rely on gossip
	tellTimeout = time.Second
)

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
		if c.awaitMembers(ended, c.hasLeft) {
			c.repeatLeave()
			c.awaitMembers(ended, noneLeaving) // the exchange would pass on their leaves as joins
			c.tellLeave()
		}
	}()
	err := c.serf.Leave()
	close(ended)
	<-said
	return err
}

// awaitMembers waits until Serf's list meets a condition, or the leave has ended. It reports whether the list does.
func (c *Cluster) awaitMembers(ended <-chan struct{}, condition func([]serf.Member) bool) bool {
	tick := time.NewTicker(c.config.MemberlistConfig.GossipInterval)
	defer tick.Stop()
	for !condition(c.serf.Members()) {
		select {
		case <-tick.C:
		case <-ended:
			return condition(c.serf.Members())
		}
	}
	return true
}

func (c *Cluster) hasLeft(members []serf.Member) bool {
	return slices.ContainsFunc(members, func(m serf.Member) bool {
		return m.Name == string(c.cfg.Name) && m.Status == serf.StatusLeft
	})
}

func noneLeaving(members []serf.Member) bool {
	return !slices.ContainsFunc(members, func(m serf.Member) bool { return m.Status == serf.StatusLeaving })
}

// repeatLeave says that this node goes, with a newer time.
func (c *Cluster) repeatLeave() {
	if err := c.serf.RemoveFailedNode(string(c.cfg.Name)); err != nil {
		c.cfg.Logger.Debug("gossip could not repeat this node's leave announcement", "error", err)
	}
}

// tellLeave exchanges member lists over TCP with the members that are up. This node's list has it as left, which Serf
// takes as newer than any of its announcements.
func (c *Cluster) tellLeave() {
	up := slices.DeleteFunc(c.serf.Members(), func(m serf.Member) bool { return m.Status != serf.StatusAlive })
	rand.Shuffle(len(up), func(i, j int) { up[i], up[j] = up[j], up[i] })
	ctx, cancel := context.WithTimeout(c.ctx, tellTimeout)
	defer cancel()
	var exchanges sync.WaitGroup
	for _, m := range up[:min(len(up), maxTold)] {
		exchanges.Go(func() {
			if err := c.Meet(ctx, gossipOf(m)); err != nil {
				c.cfg.Logger.Debug("gossip could not tell a member of this node's leave", "node", m.Name, "error", err)
			}
		})
	}
	exchanges.Wait()
}
