package transport

import "github.com/droverhq/drover/sharding"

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

// SendReplication queues a frame for another replica of a shard: in class Snapshots if it is bulk, otherwise in class
// Records. A frame that cannot be queued is dropped, because the replication protocol retries.
func (t *Transport) SendReplication(to sharding.Member, frame []byte, bulk bool) {
	class := Records
	if bulk {
		class = Snapshots
	}
	if err := t.Send(to, class, frame); err != nil {
		t.log.Debug("a replication message could not be sent", "to", to, "error", err)
	}
}
