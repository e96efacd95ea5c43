package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/sharding"
)

// shutdown ends an orderly run: drain, hand over leadership, say goodbye. The closers do the rest.
func (n *Node) shutdown() {
	n.stopping.Store(true)
	n.peers.Retire()
	n.http.Retire()
	ctx, cancel := context.WithDeadline(context.Background(), n.deadline)
	defer cancel()
	// The goodbyes after a drain that is cut short need some of the time too.
	drain, cancelDrain := context.WithDeadline(ctx, n.deadline.Add(-min(n.cfg.ShutdownTimeout/4, 5*time.Second)))
	defer cancelDrain()
	if n.plane != nil {
		told, giveUp := n.tellEnding(ctx)
		defer func() { giveUp(); <-told }()
	}
	n.ends("the drain")
	n.drain(drain)
	if n.copies != nil {
		n.copies.Retire()
	}
	n.ends("HTTP requests")
	answers, cancelAnswers := context.WithDeadline(ctx, n.deadline.Add(-min(n.cfg.ShutdownTimeout/5, 4*time.Second)))
	defer cancelAnswers()
	if err := n.http.Shutdown(answers); err != nil {
		n.log.Warn("requests were cut short", "error", err)
	}
	if n.plane != nil {
		voters := n.yieldSeat(ctx)
		select {
		case <-n.leave: // it has given its seat back before all else
		default:
			n.sayFarewell(voters)
		}
	}
	n.ends("the goodbye to gossip")
	if ctx.Err() != nil { // it takes seconds where others do not answer
		n.log.Warn("no time is left for a goodbye: the others will see this node as failed")
	} else if err := n.cluster.Leave(); err != nil {
		n.log.Warn("the goodbye may not have reached everybody", "error", err)
	}
	n.ends("the handlers of routees")
	n.endRoutees(ctx)
	n.ends("frames on their way")
	// Last: until everybody knows that the shards have moved, this node forwards what still comes for them, and
	// replies are on their way out.
	if err := n.transport.Drain(ctx); err != nil {
		n.log.Warn("frames were cut short", "error", err)
	}
}

// drain hands off every shard, as long as there is a node that could take one, and ends the regions.
func (n *Node) drain(ctx context.Context) {
	if ok, _ := n.data.Registered(); !ok {
		n.log.Info("no coordinator knows this node: nothing to hand off")
		n.data.Forsake()
		return
	}
	began, sole := time.Now(), n.soleCopies()
	err := errNoSuccessor
	if n.hasSuccessor() {
		handing, stop := context.WithCancelCause(ctx)
		go n.watchSuccessors(handing, stop)
		err = n.data.Drain(handing, true)
		stop(nil)
	}
	if errors.Is(err, errNoSuccessor) {
		n.log.Info("no other node is left that could take a shard: those here end with it")
		err = n.endHere(ctx)
		n.data.Forsake()
	} else if sole > 0 {
		n.log.Warn("this node has the only copy of some shards: they wait until it is back", "shards", sole,
			"hint", "keep its data_dir, and start it again; drover cluster leave moves its state away for good")
	} else if err == nil {
		n.log.Info("every shard is handed off", "took", time.Since(began).Round(time.Millisecond))
	}
	if err != nil {
		n.log.Warn("the drain was cut short: what was left here is taken over once its lease has lapsed", "error", err)
	}
}

// endHere ends the regions where they are. The coordinator, which may be this very node's, first hears that the node
// drains: it would place the shards that have ended here again, on this node. Entities that do not end are waited for
// as long as at a move: once none has ended for handoff_timeout the rest is abandoned.
func (n *Node) endHere(ctx context.Context) error {
	told, cancel := context.WithCancel(ctx)
	cancel()
	_ = n.data.Drain(told, true) // it is said, and not waited for: there is nobody to hand off to
	ending, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		tick := time.NewTicker(watchEvery)
		defer tick.Stop()
		left, last := n.entities(), time.Now()
		for {
			select {
			case <-ending.Done():
				return
			case <-tick.C:
			}
			if now := n.entities(); now != left {
				left, last = now, time.Now()
			} else if time.Since(last) > n.cfg.Sharding.HandoffTimeout {
				stop(fmt.Errorf("no entity has ended for %s (sharding.handoff_timeout), and %d are left",
					n.cfg.Sharding.HandoffTimeout, left))
				return
			}
		}
	}()
	return n.data.Drain(ending, false)
}

// entities counts those that are in this node's memory.
func (n *Node) entities() (count int) {
	for _, t := range n.cfg.Types {
		_, entities := n.data.Size(sharding.TypeName(t.Name))
		count += entities
	}
	return count
}

var errNoSuccessor = errors.New("no other node could take a shard")

// successorPatience is how long there may be no successor before a drain gives up: one that is coming back is worth a
// moment.
const successorPatience = time.Second

// watchSuccessors ends a drain once there is nobody left to hand off to, as when all nodes are told to end together.
func (n *Node) watchSuccessors(ctx context.Context, stop context.CancelCauseFunc) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	last := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if n.hasSuccessor() {
			last = time.Now()
		} else if time.Since(last) > successorPatience {
			stop(errNoSuccessor)
			return
		}
	}
}

// hasSuccessor says whether another node could take a shard of this one.
func (n *Node) hasSuccessor() bool {
	mine := map[sharding.TypeName]bool{}
	members := n.peers.Registered()
	for _, m := range members {
		if m.Member == n.self {
			for _, t := range m.Hosts {
				mine[t] = true
			}
		}
	}
	for _, m := range members {
		if m.Member.Node == n.self.Node || m.Draining || !n.peers.IsUp(m.Member) {
			continue
		}
		for _, t := range m.Hosts {
			if mine[t] {
				return true
			}
		}
	}
	return false
}
