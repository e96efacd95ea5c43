package membership

import (
	"fmt"
	"slices"
	"time"
)

const (
	leaderlessGrace   = 5 * time.Second // how long Raft may be without a leader before that is logged
	quorumLogInterval = time.Minute
	// electionGrace replaces leaderlessGrace while a majority seems to be up. Gossip is slow to notice that it is not.
	electionGrace = 15 * time.Second

	leaderlessEffect = "there is no leader: shards cannot be allocated or moved, nothing can be changed, and " +
		"shards are suspended once their lease has expired"
)

// quorumLog is what logQuorum remembers between calls.
type quorumLog struct {
	since  time.Time // when raft last had a leader
	logged time.Time
	up     int // voters then
}

// logQuorum warns, once a minute, that Raft has had no leader for a while, and why.
func (mon *Monitor) logQuorum(last *quorumLog) {
	now := time.Now()
	if _, _, ok := mon.raft.Leader(); ok {
		if !last.logged.IsZero() {
			mon.log.Info("there is a leader again")
		}
		last.since, last.logged = now, time.Time{}
		return
	}
	if now.Sub(last.since) < leaderlessGrace || mon.life.Stopping() || mon.raft.Fault() != nil {
		return // a disk fault is logged elsewhere
	}
	if mon.loss.Load() != nil || mon.life.Leaving() {
		return // also logged elsewhere
	}
	voters, err := mon.raft.VoterIDs()
	if err != nil || len(voters) == 0 { // it never belonged to a cluster, and waits to be added
		return
	}
	up := mon.peers.CountUp(voters)
	quorum := 2*up > len(voters)
	other := mon.connectivity.Other()
	if quorum && other.IsZero() && now.Sub(last.since) < electionGrace ||
		up == last.up && now.Sub(last.logged) < quorumLogInterval {
		return
	}
	last.logged, last.up = now, up
	text := fmt.Sprintf("no quorum: %d of %d voters can be reached", up, len(voters))
	hint := mon.missingVotersHint(voters) + "; docs/operations/recovery.md says more"
	if quorum {
		text = fmt.Sprintf("no leader is elected, though %d of %d voters seem to be up", up, len(voters))
		hint = "see whether they reach each other's transport, and what their logs say of raft; " +
			"docs/operations/recovery.md says more"
	}
	if !slices.Contains(voters, mon.server) {
		text = fmt.Sprintf("this node's raft server is not a voter, so it cannot restore the quorum: a leader must "+
			"add it, and %d of the %d voters that it knows of seem to be up", up, len(voters))
	}
	effect := leaderlessEffect
	if !other.IsZero() {
		text, hint = other.String(), partitionHint
		effect = "this node's shards are suspended, and get new owners, once its lease has expired"
	}
	mon.log.Warn(text, "since", now.Sub(last.since).Round(time.Second), "effect", effect, "hint", hint)
}
