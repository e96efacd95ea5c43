package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

// handler takes what the transport brings. It waits until the node's parts stand.
type handler struct{ n *Node }

// Opened implements transport.Handler, as do the following.
func (h handler) Opened(from transport.Peer, class transport.Class) {
	if class == transport.Data {
		h.n.peers.HearStream(from.Member, transport.In, true)
	}
}

// Frame takes control frames. Of data frames it gets those alone that come before the node's parts stand, or after
// they have begun to end: see transport.OnData.
func (h handler) Frame(from transport.Peer, class transport.Class, frame []byte) {
	if !h.n.await() {
		return
	}
	if class == transport.Data {
		h.n.data.HandleData(from.Member, frame)
		return
	}
	if class != transport.Control {
		h.n.frameOfCopy(from.Member, frame)
		return
	}
	m, err := protocol.DecodeFrame(frame)
	if err == nil && m.FrameKind() >= protocol.FrameDeliver {
		err = fmt.Errorf("a %s travels on the data connection alone", m.FrameKind())
	}
	if err != nil {
		h.n.data.Counters().BadFrames.Add(1)
		if ok, hidden := h.n.badFrames.Pass(string(from.Member.Node)); ok {
			h.n.log.Warn(
				"a control frame cannot be read: it is dropped", "from", from.Member, "error", err, "repeated", hidden,
			)
		}
		return
	}
	if d, ok := m.(protocol.Directive); ok {
		h.n.data.HandleControl(from.Member, from.Coordinator, d)
		return
	}
	if h.n.plane == nil {
		h.n.log.Debug(
			"a message for a coordinator came to a node without that role", "from", from.Member, "kind", m.FrameKind(),
		)
		return
	}
	if r, ok := m.(*protocol.Register); ok && !from.Coordinator {
		r.Info.Server = sharding.Incarnation{} // its identity does not allow it to take part in raft
	}
	h.n.plane.Handle(coordinator.Received{From: from.Member, Message: m})
}

func (h handler) Closed(from transport.Peer, class transport.Class, err error) {
	if class == transport.Data && h.n.await() {
		h.n.data.PeerClosed(from.Member)
		h.n.peers.HearStream(from.Member, transport.In, false)
	}
}

func (h handler) Up(to sharding.Member, class transport.Class) {
	if class == transport.Data && h.n.await() {
		h.n.data.PeerUp(to)
		h.n.hub.PeerUp(to)
		h.n.peers.HearStream(to, transport.Out, true)
	}
}

func (h handler) Unsent(to sharding.Member, class transport.Class, frame []byte) {
	if class == transport.Data && h.n.await() { // control messages are repeated
		h.n.data.HandleUnsent(to, frame)
	}
}

func (h handler) Down(to sharding.Member, class transport.Class, err error) {
	h.n.peers.HearBreak(to)
	if class == transport.Data && h.n.await() {
		h.n.data.PeerDown(to)
		h.n.hub.PeerDown(to)
		h.n.peers.HearStream(to, transport.Out, false)
	}
}

func (h handler) Call(ctx context.Context, from transport.Peer, method string, body []byte) ([]byte, error) {
	select {
	case <-h.n.ready:
	case <-h.n.ended:
		return nil, errors.New("the node is not serving")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return h.n.answerCall(ctx, from, method, body)
}

// registered: the coordinator knows this node, so the cluster's ID is certain. watch writes it down: the session must
// not wait for a disk.
func (n *Node) registered(id sharding.Incarnation, _ uint64) {
	n.waits.Store(nil)
	if n.dir.Cluster() == id {
		return
	}
	select {
	case n.named <- id:
	default: // told already
	}
}

func (n *Node) refused(r protocol.Refusal) {
	err := &RefusedError{Type: r.Type, Code: r.Code, Detail: r.Detail}
	if r.Code == protocol.RefusedOldLog {
		n.markOldLog(r.Detail)
	}
	if r.Code != protocol.RefusedOldStore {
		n.fail(err)
		return
	}
	// The node goes on asking: an operator may give up what is missing, and may need this very coordinator for that.
	n.waits.Store(err)
	if ok, _ := n.refusals.Pass(r.Detail); ok {
		n.log.Error(err.Error())
	}
}

func (n *Node) leaderChanged(m sharding.Member, term uint64) {
	if m.IsZero() {
		n.log.Warn("no coordinator leads at present")
		return
	}
	n.log.Info("following the leader", "leader", m, "term", term)
}
