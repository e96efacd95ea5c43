// Package dispatch connects the transport to the components of a node.
//
// The transport listens before the other components exist, so whatever arrives early waits here until the node is
// ready, and whatever arrives while it closes is dropped. In between, data and replication frames bypass this package:
// Connect registers their consumers with the transport. Control frames are decoded here and go to the data plane or
// the coordinator. Calls go to the rpc.Mux, and stream events to the components that track peers.
//
// Goroutines: none. All methods of transport.Handler run on the transport's goroutines.
package dispatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/net/mapframe"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Lifecycle tells whether the node's components may be used.
type Lifecycle interface {
	// Await blocks until the node is ready. It returns false if the node is closing or failed to start.
	Await() bool
	Ready() <-chan struct{}
	Closing() <-chan struct{}
}

// Peers tracks the connections to other members.
type Peers interface {
	HearStream(m sharding.Member, d transport.Direction, open bool)
	HearBreak(sharding.Member)
}

// StreamObserver is notified when an outbound data stream opens or breaks.
type StreamObserver interface {
	PeerUp(sharding.Member)
	PeerDown(sharding.Member)
}

// DataPlane receives messages for entities and the coordinator's directives.
type DataPlane interface {
	StreamObserver
	PeerOpened(sharding.Member)
	PeerClosed(sharding.Member)
	HandleData(from sharding.Member, frames ...[]byte)
	HandleUnsent(to sharding.Member, frame []byte)
	HandleControl(from sharding.Member, isCoordinator bool, d protocol.Directive)
}

// Consumers are the components that receive what the transport delivers.
type Consumers struct {
	Data         DataPlane
	Routers      StreamObserver
	Coordinator  func(coordinator.Event)                        // nil without the coordinator role
	Replication  func(from sharding.Member, frame []byte) error // nil without a replica store
	Probes       func(from sharding.Member, frame []byte) error
	ProbesBroken func(to sharding.Member, err error)
	Leases       func(from sharding.Member, frame []byte) error
	BadFrames    interface{ Add(uint64) uint64 } // counts the frames that could not be decoded
}

// Dispatcher implements transport.Handler.
type Dispatcher struct {
	life      Lifecycle
	peers     Peers
	calls     *rpc.Mux
	log       *slog.Logger
	badFrames logging.Limiter
	to        Consumers // read only after the node is ready
}

var _ transport.Handler = (*Dispatcher)(nil)

// New returns a Dispatcher. SetConsumers must be called before the node becomes ready.
func New(life Lifecycle, peers Peers, calls *rpc.Mux, log *slog.Logger) *Dispatcher {
	return &Dispatcher{
		life: life, peers: peers, calls: calls, log: log, badFrames: logging.Limiter{Every: time.Second},
	}
}

// SetConsumers sets where frames and stream events go.
func (d *Dispatcher) SetConsumers(c Consumers) { d.to = c }

// Connect makes the transport deliver data and replication frames directly. Call it once the node is ready.
func (d *Dispatcher) Connect(t *transport.Transport) {
	t.OnData(d.to.Data.HandleData)
	t.OnReplication(d.to.Replication, d.badReplicationFrame)
}

// Frame implements transport.Handler. It sees data and replication frames only while their consumers are not
// registered with the transport.
func (d *Dispatcher) Frame(from transport.Peer, class transport.Class, frame []byte) {
	switch {
	case !d.life.Await():
	case class == transport.Control:
		d.control(from, frame)
	case class == transport.Data:
		d.to.Data.HandleData(from.Member, frame)
	case class == transport.Probes:
		if err := d.to.Probes(from.Member, frame); err != nil {
			d.badFrame("a health probe cannot be read: it is dropped", from.Member, err)
		}
	case class == transport.Leases:
		if err := d.to.Leases(from.Member, frame); err != nil {
			d.badFrame("dropped an unreadable lease frame", from.Member, err)
		}
	case d.to.Replication != nil:
		if err := d.to.Replication(from.Member, frame); err != nil {
			d.badReplicationFrame(from.Member, err)
		}
	}
}

func (d *Dispatcher) control(from transport.Peer, frame []byte) {
	m, err := mapframe.Decode(frame)
	if err == nil && m.FrameKind() >= protocol.FrameDeliver {
		err = fmt.Errorf("a %s is allowed only on the data connection", m.FrameKind())
	}
	if err != nil {
		d.badFrame("a control frame cannot be read: it is dropped", from.Member, err)
		return
	}
	if directive, ok := m.(protocol.Directive); ok {
		d.to.Data.HandleControl(from.Member, from.Coordinator, directive)
		return
	}
	if d.to.Coordinator == nil {
		d.log.Debug("a message for a coordinator came to a node without that role",
			"from", from.Member, "kind", m.FrameKind())
		return
	}
	if r, ok := m.(*protocol.Register); ok && !from.Coordinator {
		r.Info.Server = sharding.Incarnation{} // its identity does not allow it to take part in Raft
	}
	d.to.Coordinator(coordinator.Received{From: from.Member, Message: m})
}

func (d *Dispatcher) badReplicationFrame(from sharding.Member, err error) {
	d.badFrame("dropped an unreadable replication frame", from, err)
}

func (d *Dispatcher) badFrame(message string, from sharding.Member, err error) {
	d.to.BadFrames.Add(1)
	if ok, hidden := d.badFrames.Pass(string(from.Node)); ok {
		d.log.Warn(message, "from", from, "error", err, "repeated", hidden)
	}
}

// Call implements transport.Handler.
func (d *Dispatcher) Call(ctx context.Context, from transport.Peer, method string, body []byte) ([]byte, error) {
	select {
	case <-d.life.Ready():
	case <-d.life.Closing():
		return nil, errors.New("the node is not serving")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return d.calls.Serve(ctx, from, method, body)
}

// Opened implements transport.Handler.
func (d *Dispatcher) Opened(from transport.Peer, class transport.Class) {
	if class == transport.Data {
		d.peers.HearStream(from.Member, transport.In, true)
		select {
		case <-d.life.Ready():
			d.to.Data.PeerOpened(from.Member)
		default: // no ask has left yet
		}
	}
}

// Closed implements transport.Handler.
func (d *Dispatcher) Closed(from transport.Peer, class transport.Class, err error) {
	if class == transport.Data && d.life.Await() {
		d.to.Data.PeerClosed(from.Member)
		d.peers.HearStream(from.Member, transport.In, false)
	}
}

// Up implements transport.Handler.
func (d *Dispatcher) Up(to sharding.Member, class transport.Class) {
	if class == transport.Data && d.life.Await() {
		d.to.Data.PeerUp(to)
		d.to.Routers.PeerUp(to)
		d.peers.HearStream(to, transport.Out, true)
	}
}

// Unsent implements transport.Handler.
func (d *Dispatcher) Unsent(to sharding.Member, class transport.Class, frame []byte) {
	if class == transport.Data && d.life.Await() { // control messages are repeated
		d.to.Data.HandleUnsent(to, frame)
	}
}

// Down implements transport.Handler.
func (d *Dispatcher) Down(to sharding.Member, class transport.Class, err error) {
	d.peers.HearBreak(to)
	if class == transport.Probes && d.life.Await() {
		d.to.ProbesBroken(to, err)
	}
	if class == transport.Data && d.life.Await() {
		d.to.Data.PeerDown(to)
		d.to.Routers.PeerDown(to)
		d.peers.HearStream(to, transport.Out, false)
	}
}
