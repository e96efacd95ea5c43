package routing

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// sender implements router.Sender, and the optional methods with which the hub withdraws asks. The hub exists before
// the node runs, so the transport is attached later.
type sender struct {
	link       atomic.Pointer[link]
	notRunning error
}

type link struct {
	self      sharding.Member
	transport *transport.Transport
	data      *dataplane.Plane
}

func (s *sender) Send(to sharding.Member, head, payload []byte) error {
	l := s.link.Load()
	if l == nil {
		return s.notRunning
	}
	return routerError(l.transport.Send(to, transport.Data, head, payload))
}

func (s *sender) SendNow(to sharding.Member, head, payload []byte) error {
	l := s.link.Load()
	if l == nil {
		return s.notRunning
	}
	return routerError(l.transport.SendNow(to, transport.Data, head, payload))
}

func (s *sender) Withdraw(to sharding.Member, ask uint64, left time.Duration) {
	if l := s.link.Load(); l != nil {
		l.data.WithdrawRouted(to, ask, left)
	}
}

func (s *sender) SkipWithdrawn(from sharding.Member, ask uint64) bool {
	l := s.link.Load()
	return l != nil && l.data.SkipWithdrawn(from, ask)
}

func routerError(err error) error {
	if errors.Is(err, transport.ErrBackPressure) {
		return router.ErrBusy
	}
	return err
}

// deadLetter records a message that reached no routee.
func (s *sender) deadLetter(d router.DeadLetter) {
	l := s.link.Load()
	if l == nil { // only this program can have sent it, and it got an error
		return
	}
	mode := protocol.Tell
	if d.Ask {
		mode = protocol.Ask
	}
	if d.From.Node == l.self.Node { // the hub was created before the node had an incarnation
		d.From = l.self
	}
	l.data.Undelivered(dataplane.DeadLetter{
		Path: d.Path, Sender: d.From, Mode: mode.String(), Reason: d.Reason, Bytes: d.Bytes,
	})
}
