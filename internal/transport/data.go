package transport

import (
	"sync"

	"github.com/droverhq/drover/sharding"
)

// SendControl, SendData and ReachData are Send and Reach for one class: so the data plane, whose frames make up nearly
// all that is sent, needs nothing between itself and the transport, and knows no classes.

// SendControl queues a frame of class Control, as Send does.
func (t *Transport) SendControl(to sharding.Member, frame []byte) error {
	return t.Send(to, Control, frame)
}

// SendData queues a frame of class Data, as Send does.
func (t *Transport) SendData(to sharding.Member, frame []byte) error {
	l := t.quickLink(&to, Data)
	if l == nil || len(frame) > MaxFrame || t.cfg.Faults != nil {
		return t.Send(to, Data, frame)
	}
	return l.send(func(q *queue) bool { return q.add(frame) }, false)
}

// ReachData begins to make the connection for class Data, as Reach does. Who needs it asks again.
func (t *Transport) ReachData(to sharding.Member) { _ = t.Reach(to, Data) }

// OnData has frames of class Data go to f from now on, and no longer to Handler.Frame, whose promises hold for f too.
// Those that came together are handed over together. nil ends that.
func (t *Transport) OnData(f func(from sharding.Member, frames ...[]byte)) {
	if f == nil {
		t.onData.Store(nil)
		return
	}
	t.onData.Store(&f)
}

// hand gives frames that came together to whom they are for.
func (t *Transport) hand(from Peer, class Class, frames ...[]byte) {
	if f := t.onData.Load(); f != nil && class == Data {
		(*f)(from.Member, frames...)
		return
	}
	for _, frame := range frames {
		t.handler.Frame(from, class, frame)
	}
}

// handfuls are lists for the frames of a batch, to be used again.
var handfuls = sync.Pool{New: func() any { return new([][]byte) }}
