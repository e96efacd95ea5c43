package membership

import (
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/cluster/bootstrap"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/sharding"
)

const (
	firstWaitLog    = 3 * time.Second // a shorter wait is not logged
	waitLogInterval = time.Minute
)

// waitReason explains what the bootstrap waits for; the caller holds mu.
func (b *bootstrapper) waitReason() bootstrap.Wait {
	switch {
	case b.seedErr != nil:
		return bootstrap.Wait{
			Text:  "cannot bootstrap until gossip.join resolves: " + b.seedErr.Error(),
			Hint:  "correct gossip.join, or see why the name does not resolve",
			Stuck: true,
		}
	case b.saveErr != nil:
		return bootstrap.Wait{
			Text:  "cannot save the bootstrap state: " + b.saveErr.Error(),
			Hint:  "free space on the disk of data_dir",
			Stuck: true,
		}
	case b.machine == nil:
		return bootstrap.Wait{}
	case len(b.gossip.Namesakes()) > 0:
		return b.nameConflict()
	case b.expect == 0:
		return b.waitingToJoin()
	case b.isSought():
		return bootstrap.Wait{
			Text: fmt.Sprintf("node %q of cluster %s expects another raft server at this address, so this node "+
				"does not bootstrap", b.seeker.Member.Node, b.seeker.ClusterID),
			Hint: "if this node has lost its disk, set gossip.join to a node of that cluster; " +
				"if it is new at an old address, run there `drover cluster forget` for the node that had it",
			Stuck: true,
		}
	}
	return b.machine.Obstacle().Words(bootstrap.Situation{
		Self:      b.self.Node,
		Expect:    b.expect,
		JoinsNone: len(b.seeds) == 0,
	})
}

// nameConflict explains that other nodes reject this one because they have its name.
func (b *bootstrapper) nameConflict() bootstrap.Wait {
	return bootstrap.Wait{
		Text: fmt.Sprintf("this node and the one at %s have the same name, %q, so that they do not see each other",
			strings.Join(b.gossip.Namesakes(), ", and that at "), b.self.Node),
		Hint: "give each node a name of its own, with name in its configuration or --set name=…; " +
			"without one a node has that of its host",
		Stuck: true,
	}
}

// waitingToJoin explains the wait of a node that does not bootstrap itself.
func (b *bootstrapper) waitingToJoin() bootstrap.Wait {
	var initial, idle []sharding.NodeID
	for _, m := range b.peers.Members() {
		switch {
		case m.Status != gossip.Up || m.Server.IsZero():
		case !m.ClusterID.IsZero():
			return bootstrap.Wait{
				Text: fmt.Sprintf("waiting until the coordinator of node %q adds this node to its cluster", m.Name),
				Hint: "`drover cluster leader` there says whether there is one",
			}
		case m.Expect > 0:
			initial = append(initial, m.Name)
		default:
			idle = append(idle, m.Name)
		}
	}
	switch {
	case len(initial) > 0:
		return bootstrap.Wait{
			Text: "waiting for the cluster to be bootstrapped by " + bootstrap.Quoted(initial),
			Hint: "GET /readyz there says what is missing",
		}
	case len(idle) < 2:
		return bootstrap.Wait{
			Text: "no node that gossip.join names belongs to a cluster, or answers",
			Hint: "start one that does; one without gossip.join bootstraps a cluster alone",
		}
	}
	return bootstrap.Wait{
		Text: fmt.Sprintf("cannot bootstrap: each of %s waits for another to do it, because gossip.join is set and "+
			"raft.bootstrap_expect is 1", bootstrap.Quoted(idle)),
		Hint: fmt.Sprintf("set raft.bootstrap_expect to the number of coordinators that start together "+
			"(now there are %d), the same on all nodes; or start one of them without gossip.join", len(idle)),
		Stuck: true,
	}
}

// logWait logs the wait reason when it changes, and then once a minute; the caller holds mu.
func (b *bootstrapper) logWait(passed time.Duration) {
	if passed < firstWaitLog {
		return
	}
	w := b.waitReason()
	if w.Text == "" || w.Text == b.logged && time.Since(b.loggedAt) < waitLogInterval {
		return
	}
	b.logged, b.loggedAt = w.Text, time.Now()
	level := slog.LevelInfo
	if w.Stuck {
		level = slog.LevelWarn
	}
	b.log.Log(b.ctx, level, w.Text, "hint", w.Hint)
}
