package node

import (
	"context"
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/problem"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
)

// operation is an operator's request on its way to the leader.
type operation struct {
	Op    string            `cbor:"0,keyasint"`
	Type  sharding.TypeName `cbor:"1,keyasint,omitempty"`
	Shard sharding.ShardID  `cbor:"2,keyasint,omitempty"`
	Node  sharding.NodeID   `cbor:"3,keyasint,omitempty"`
	On    bool              `cbor:"4,keyasint,omitempty"`
	// Millis is the lease TTL that is wanted.
	Millis int64 `cbor:"5,keyasint,omitempty"`
}

// The operations.
const (
	opDrain   = "drain"
	opPause   = "pause"
	opMove    = "move"
	opPin     = "pin"
	opRecover = "recover"
	opForget  = "forget"
	opLeave   = "leave"
	opSetTTL  = "set-lease-ttl"
)

// serveOperation carries out an operation on the leader. The answer is the index that shows it as done.
func (n *Node) serveOperation(ctx context.Context, from transport.Peer, op operation) ([]byte, error) {
	if op.Op == opLeave && op.Node != from.Member.Node {
		return nil, fmt.Errorf("node %s asks for node %s to leave: a node leaves by itself alone",
			from.Member.Node, op.Node)
	}
	if err := n.operate(ctx, op); err != nil {
		return nil, err
	}
	return n.appliedNow(), nil
}

// operate carries out an operation on the leader.
func (n *Node) operate(ctx context.Context, op operation) error {
	if !n.leads() {
		return errNotLeader
	}
	var req coordinator.Request
	switch op.Op {
	case opDrain:
		req = coordinator.DrainNode{Node: op.Node, On: op.On}
	case opPause:
		req = coordinator.Pause{On: op.On}
	case opSetTTL:
		req = configure(op)
	case opMove:
		req = coordinator.MoveShard{Type: op.Type, Shard: op.Shard, To: op.Node}
	case opPin:
		_, known := n.peers.Named(op.Node)
		if op.Node != "" && !known { // such a pin would do nothing, and look like one that holds
			return &problem.Error{
				Kind:   problem.UnknownNode,
				Detail: fmt.Sprintf("there is no node %q to pin a shard to", op.Node),
			}
		}
		req = coordinator.PinShard{Type: op.Type, Shard: op.Shard, Node: op.Node}
	case opRecover:
		req = coordinator.RecoverShard{Type: op.Type, Shard: op.Shard}
	case opForget, opLeave:
		take := n.forget
		if op.Op == opLeave {
			take = n.release
		}
		err := take(ctx, op.Node)
		if err == nil {
			n.sayDone(op)
		}
		return err
	default:
		return fmt.Errorf("this node does not know the operation %q: it runs another release", op.Op)
	}
	a, err := n.request(ctx, req)
	if err == nil {
		err = problemOf(a)
	}
	if err == nil {
		n.sayDone(op)
	}
	return err
}

// sayDone logs what an operator has changed, on the leader.
func (n *Node) sayDone(op operation) {
	attrs := []any{"operation", op.Op}
	text := ""
	switch {
	case op.Op == opDrain && op.On:
		text = fmt.Sprintf("node %s drains: its shards are handed to other nodes, and it gets no new ones", op.Node)
		if types := n.withoutHost(op.Node); len(types) > 0 {
			n.log.Warn(
				fmt.Sprintf("node %s drains, and every other node that hosts these types drains too or is away: "+
					"their shards stay where they are, and those without a home get none", op.Node),
				"types",
				types,
				"hint",
				"drover cluster drain --undo "+string(op.Node),
			)
		}
	case op.Op == opDrain:
		text = fmt.Sprintf("node %s drains no more: it may get shards again", op.Node)
	case op.Op == opPause && op.On:
		text = "rebalancing is paused: no strategy moves a shard; those without a home, of draining nodes, pinned or " +
			"moved by hand still go where they should"
	case op.Op == opPause:
		text = "rebalancing goes on"
	case op.Op == opSetTTL:
		text = fmt.Sprintf("the lease TTL of the cluster is %s", time.Duration(op.Millis)*time.Millisecond)
	case op.Op == opForget:
		text = fmt.Sprintf("node %s is forgotten: it is a member again only if it is started again", op.Node)
	case op.Op == opLeave:
		text = fmt.Sprintf("node %s has left the raft servers", op.Node)
	case op.Op == opMove:
		text = fmt.Sprintf("shard %d of %s moves to node %s", op.Shard, op.Type, op.Node)
	case op.Op == opRecover:
		text = fmt.Sprintf("the state that shard %d of %s waited for is given up for lost", op.Shard, op.Type)
	case op.Node == "":
		text = fmt.Sprintf("shard %d of %s is not pinned any more", op.Shard, op.Type)
	default:
		text = fmt.Sprintf("shard %d of %s is pinned to node %s", op.Shard, op.Type, op.Node)
	}
	n.log.Info("an operator's request is carried out: "+text, attrs...)
}

// withoutHost lists the types of a draining node that no other node could take.
func (n *Node) withoutHost(drained sharding.NodeID) (types []sharding.TypeName) {
	var mine []sharding.TypeName
	elsewhere := map[sharding.TypeName]bool{}
	for _, m := range n.peers.Registered() {
		switch {
		case m.Member.Node == drained:
			mine = append(mine, m.Hosts...)
		case !m.Draining && n.peers.IsUp(m.Member):
			for _, t := range m.Hosts {
				elsewhere[t] = true
			}
		}
	}
	for _, t := range mine {
		if !elsewhere[t] {
			types = append(types, t)
		}
	}
	return types
}

func natureOfOperation(op operation) nature {
	shard := fmt.Sprintf("drover shard explain %s %d", op.Type, op.Shard)
	switch op.Op {
	case opMove, opRecover:
		return nature{look: shard}
	case opPin:
		return nature{again: true, look: shard}
	case opSetTTL:
		return nature{again: true, look: "drover cluster set"}
	}
	return nature{again: true, look: "drover cluster members"} // drain, pause, forget, leave
}

func (a api) operate(ctx context.Context, op operation) error {
	body, err := cbor.Marshal(op)
	if err != nil {
		return err
	}
	done, err := a.n.callLeader(ctx, callOperate, body)
	if err != nil {
		return err
	}
	return a.n.awaitDone(ctx, done)
}

// Drain implements httpapi.Operator.
func (a api) Drain(ctx context.Context, node sharding.NodeID, on bool) error {
	if node == "" {
		node = a.n.self.Node
	}
	return a.operate(ctx, operation{Op: opDrain, Node: node, On: on})
}

// Leave implements httpapi.Operator.
func (a api) Leave(ctx context.Context) error {
	// Who asks may go away; half a leave helps nobody.
	if a.n.leaving.Load() {
		return nil
	}
	if err := a.n.leaveRaft(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	a.n.leaving.Store(true)
	go a.n.evacuate(context.WithoutCancel(ctx))
	return nil
}

// Forget implements httpapi.Operator.
func (a api) Forget(ctx context.Context, node sharding.NodeID) error {
	return a.operate(ctx, operation{Op: opForget, Node: node})
}

// Pause implements httpapi.Operator.
func (a api) Pause(ctx context.Context, on bool) error {
	return a.operate(ctx, operation{Op: opPause, On: on})
}

// MoveShard implements httpapi.Operator.
func (a api) MoveShard(ctx context.Context, t sharding.TypeName, s sharding.ShardID, to sharding.NodeID) error {
	return a.operate(ctx, operation{Op: opMove, Type: t, Shard: s, Node: to})
}

// RecoverShard implements httpapi.Operator.
func (a api) RecoverShard(ctx context.Context, t sharding.TypeName, s sharding.ShardID) error {
	return a.operate(ctx, operation{Op: opRecover, Type: t, Shard: s})
}

// PinShard implements httpapi.Operator.
func (a api) PinShard(ctx context.Context, t sharding.TypeName, s sharding.ShardID, node sharding.NodeID) error {
	return a.operate(ctx, operation{Op: opPin, Type: t, Shard: s, Node: node})
}
