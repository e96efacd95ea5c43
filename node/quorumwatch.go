package node

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/outlook"
)

const (
	leaderless = 5 * time.Second // how long raft may be without a leader before that is told
	tellQuorum = time.Minute
	// electing is how long raft may be without a leader while enough voters seem to be up. Gossip takes its time to
	// find out that they are not.
	electing = 15 * time.Second

	leaderlessEffect = "no coordinator leads: nothing gets a home, moves or is changed, " +
		"and shards are suspended once their lease has lapsed"
)

// quorumWatch tells, once a minute, that raft has had no leader for a while, and why.
type quorumWatch struct {
	since time.Time // when raft last had a leader
	told  time.Time
	up    int // voters then
}

func (q *quorumWatch) look(n *Node) {
	now := time.Now()
	if _, _, ok := n.plane.Leader(); ok {
		if !q.told.IsZero() {
			n.log.Info("there is a leader again")
		}
		q.since, q.told = now, time.Time{}
		return
	}
	if now.Sub(q.since) < leaderless || n.stopping.Load() || n.plane.Fault() != nil { // the log says what its disk has
		return
	}
	if n.loss.Load() != nil || n.leaving.Load() {
		return // the log says that as well
	}
	voters, err := n.plane.VoterIDs()
	if err != nil || len(voters) == 0 { // it never belonged to a cluster, and waits to be taken in
		return
	}
	up := n.peers.CountUp(voters)
	quorum := 2*up > len(voters)
	other := n.outlook.Other()
	if quorum && other.IsZero() && now.Sub(q.since) < electing || up == q.up && now.Sub(q.told) < tellQuorum {
		return
	}
	q.told, q.up = now, up
	text := fmt.Sprintf("no quorum: %d of %d voters can be reached", up, len(voters))
	hint := n.findVoters(voters) + "; docs/quorum.md says more"
	if quorum {
		text = fmt.Sprintf("no leader is elected, though %d of %d voters seem to be up", up, len(voters))
		hint = "see whether they reach each other's transport, and what their logs say of raft; docs/quorum.md says more"
	}
	if !slices.Contains(voters, n.server) {
		text = fmt.Sprintf("this node's raft server has no vote, so it cannot mend this: a leader has to take it in, "+
			"and %d of the %d voters that it knows of seem to be up", up, len(voters))
	}
	effect := leaderlessEffect
	if !other.IsZero() {
		text, hint = other.String(), outlook.BetweenTwo
		effect = "this node's shards are suspended, and get another home, once its lease has lapsed"
	}
	n.log.Warn(text, "since", now.Sub(q.since).Round(time.Second), "effect", effect, "hint", hint)
}
