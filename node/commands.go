package node

import (
	"context"
	"errors"
	"log/slog"

	"github.com/droverhq/drover/internal/loglimit"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

// do carries out the coordinator's commands; it runs on the plane's goroutine and blocks nowhere.
func (n *Node) do(c coordinator.Command) {
	switch c := c.(type) {
	case coordinator.Send:
		if u, ok := c.Message.(*protocol.ShardMapUpdate); ok && (u.More || u.Part > 0) {
			n.sendPart(c.To, u)
			return
		}
		n.sendControl(c.To, c.Message)
	case coordinator.Broadcast:
		n.sendControl(n.self, c.Message)
		for _, m := range n.peers.Others() {
			n.sendControl(m.Identity(), c.Message)
		}
	case coordinator.AskStrategy:
		n.strategies.Strategist.Ask(c)
	case coordinator.PrepareStrategy:
		n.strategies.Prepare(c.Type, c.Spec)
	case coordinator.PrepareShadow:
		n.strategies.PrepareShadow(c.Type, c.Spec)
	case coordinator.Answer:
		n.requests.end(c)
	case coordinator.Note:
		n.note(c)
	default:
		n.log.Error("the coordinator has a command that nobody runs", "command", c)
	}
}

// sendControl sends a message that the coordinator repeats if it matters.
func (n *Node) sendControl(to sharding.Member, m protocol.Message) {
	frame, err := n.updates.frameOf(m)
	if err == nil {
		err = n.transport.Send(to, transport.Control, frame)
	}
	if errors.Is(err, transport.ErrTooLarge) { // repeats will not help
		if ok, hidden := n.updates.tooLarge.Pass(m.FrameKind().String()); ok {
			n.log.Warn("a control message is too large to be sent",
				"to", to, "kind", m.FrameKind(), "error", err, "repeated", hidden)
		}
		return
	}
	if err != nil { // the machine repeats what matters
		n.log.Debug("a control message could not be sent", "to", to, "kind", m.FrameKind(), "error", err)
	}
}

// mapUpdates is what is on its way from the coordinator to the other nodes.
type mapUpdates struct {
	parts    []*protocol.ShardMapUpdate // of the update that is being sent
	tooLarge loglimit.Limiter           // of warnings about messages that no queue takes
	last     *protocol.ShardMapUpdate   // the latest one that was sent in one piece
	frame    []byte                     // of last
}

// frameOf encodes a message. Most members get the same update one after the other, and it is encoded once for them.
func (u *mapUpdates) frameOf(m protocol.Message) ([]byte, error) {
	update, isUpdate := m.(*protocol.ShardMapUpdate)
	if isUpdate && update == u.last {
		return u.frame, nil
	}
	frame, err := protocol.AppendFrame(nil, m)
	if isUpdate && err == nil {
		u.last, u.frame = update, frame
	}
	return frame, err
}

// gather takes the parts of an update, which the coordinator gives one after the other, and gives all of them with the
// last one.
func (u *mapUpdates) gather(part *protocol.ShardMapUpdate) (whole []*protocol.ShardMapUpdate) {
	if part.Part == 0 {
		u.parts = nil
	}
	u.parts = append(u.parts, part)
	if part.More {
		return nil
	}
	whole, u.parts = u.parts, nil
	return whole
}

// sendPart sends the parts of a map update as one: together they may be larger than any queue. What the transport has
// no room for the coordinator sends again, once a renewal tells that it has not been applied.
func (n *Node) sendPart(to sharding.Member, part *protocol.ShardMapUpdate) {
	parts := n.updates.gather(part) // shared with the updates of other members, and changed by nobody
	if parts == nil {
		return
	}
	err := n.transport.SendBulk(to, transport.Control, func(yield func([]byte) bool) {
		var frame []byte
		for _, u := range parts {
			var err error
			if frame, err = protocol.AppendFrame(frame[:0], u); err != nil {
				n.log.Error("a part of the shard map cannot be sent: the node gets no map", "to", to, "part", u.Part,
					"error", err)
				return
			}
			if !yield(frame) {
				return
			}
		}
	})
	if err != nil {
		n.log.Debug("a map update could not be sent", "to", to, "parts", len(parts), "error", err)
	}
}

// note counts and logs what the coordinator did. How loud a line is depends on how many there are of its kind.
func (n *Node) note(c coordinator.Note) {
	n.metrics.note(c)
	level := slog.LevelInfo
	if c.Level == coordinator.Warn {
		level = slog.LevelWarn
	}
	attrs := []any{"event", c.Kind}
	if c.Type != "" {
		attrs = append(attrs, "type", c.Type)
	}
	switch c.Kind {
	case coordinator.NoteShardMoved, coordinator.NoteShardFenced, coordinator.NoteShardReleased,
		coordinator.NoteHandOffStarted, coordinator.NoteHandOffTimedOut, coordinator.NoteMoveAborted:
		attrs = append(attrs, "shard", c.Shard)
		if level == slog.LevelInfo {
			level = slog.LevelDebug // one line a shard is too much for a cluster of thousands
		}
	}
	switch c.Kind {
	case coordinator.NoteEntryRefused: // two entries met: the later one finds its work done
		level = slog.LevelDebug
	case coordinator.NoteNoCandidates: // so it is while a cluster starts and ends
		level = slog.LevelInfo
	case coordinator.NoteLeaseLapsed:
		if n.stopping.Load() { // those that end together wait for nobody's lease
			level = slog.LevelInfo
		}
	case coordinator.NoteShardsHomed:
		if c.Count == 1 { // on first contact, one after the other
			level = slog.LevelDebug
		}
	}
	if c.Node != "" {
		attrs = append(attrs, "of", c.Node)
	}
	n.log.Log(context.Background(), level, c.Text, attrs...)
}
