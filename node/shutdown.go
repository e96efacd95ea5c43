package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/config"
)

// shutdown is the graceful part of stopping: drain, forward for load balancers, hand over the vote and leadership, and
// leave gossip. The closers do the rest. A fatal error cuts it short. interrupted says that a person waits for it. The
// error says that a leave has left replicas behind.
func (n *Node) shutdown(interrupted bool) (errLeave error) {
	n.life.stopping.Store(true)
	times := config.ShutdownTimesOf(n.cfg, n.deadline, n.http.BehindLoadBalancer(), interrupted)
	n.data.BeginShutdown()
	n.peers.Retire()
	n.http.Retire()
	ctx, cancel := context.WithDeadline(n.life.failed, n.deadline)
	defer cancel()
	drain, cancelDrain := context.WithDeadline(ctx, times.Drain)
	defer cancelDrain()
	n.proxyServer.BeginShutdown(times.Drain.Add(-n.cfg.Sharding.HandoffTimeout)) // a handoff follows each wait
	if n.raft != nil {
		stop := n.membership.Handover.Announce(ctx)
		defer stop()
	}
	if n.cfg.LeaveOnShutdown && !isClosed(n.life.left) {
		n.life.SetStage("the leave")
		leave, cancelLeave := context.WithDeadline(ctx, times.Leave)
		defer cancelLeave()
		errLeave = n.admin.LeaveAtShutdown(leave)
	} else if !isClosed(n.life.left) {
		errLeave = n.membership.Leaver.CheckInterrupted()
	}
	// Effects get time before the drain too, because there may be no node left to take their results after it.
	n.life.SetStage("the effects of services")
	effects, cancelEffects := context.WithDeadline(ctx, n.deadline.Add(-n.cfg.ShutdownTimeout/2))
	defer cancelEffects()
	n.data.FinishEffects(effects)
	n.life.SetStage("the drain")
	n.membership.Drainer.Drain(drain)
	var watcher sync.WaitGroup
	watcher.Go(func() { n.membership.Drainer.WatchHosts(ctx) })
	defer func() { cancel(); watcher.Wait() }()
	n.life.SetStage("shutdown_delay")
	forward, cancelForward := context.WithDeadline(ctx, times.Forward)
	defer cancelForward()
	n.membership.Drainer.Forward(forward)
	if n.copies != nil { // only now, because the leader soon replaces a replica that is out of sync
		n.copies.Retire()
	}
	n.life.SetStage("the effects of services")
	if running := n.data.FinishEffects(drain); running > 0 {
		n.log.Warn("effects were cut short, and will run again", "effects", running, "hint", "raise shutdown_timeout")
	}
	n.life.SetStage("HTTP requests")
	answers, cancelAnswers := context.WithDeadline(ctx, n.deadline.Add(-min(n.cfg.ShutdownTimeout/5, 4*time.Second)))
	defer cancelAnswers()
	if err := errors.Join(n.proxyServer.Shutdown(answers), n.http.Shutdown(answers)); err != nil {
		n.log.Warn("requests were cut short", "error", err)
	}
	if n.raft != nil {
		voters := n.membership.Handover.Yield(ctx, n.deadline)
		if !n.life.Leaving() { // a node that leaves has already given up its vote
			n.membership.Handover.LogQuorum(voters)
		}
	}
	n.life.SetStage("the gossip leave announcement")
	if ctx.Err() != nil { // it takes seconds where others do not answer
		n.log.Warn("no time is left to announce the shutdown: other nodes will see this node as failed")
	} else if err := n.gossip.Leave(); err != nil {
		n.log.Warn("the leave announcement may not have reached every node", "error", err)
	}
	n.life.SetStage("the handlers of routees")
	n.routing.Drain(ctx, n.deadline, min(n.cfg.ShutdownTimeout/10, 2*time.Second))
	n.data.RefuseTells()
	n.life.SetStage("frames in flight")
	// Last: until everybody knows that the shards have moved, this node forwards what still comes for them, and
	// replies are on their way out.
	if err := n.transport.Drain(ctx); err != nil {
		n.log.Warn("some frames were not sent before shutdown", "error", err)
	}
	return errLeave
}
