package delivery

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"time"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/sharding"
)

// An acknowledgement (ack) tells a receiver that the sender has committed all answers up to a position, in case no
// further batch does. It only frees space. So it may be lost, repeated or late, and is not work: nothing waits for it,
// no operator sees it, and it is given up in the end.

const (
	// AckDelay is how long an ack waits. A busy pair of entities therefore pays for one ack in that time.
	AckDelay = 10 * time.Second
	// MaxAckTries lets an ack, whose delay doubles with each failure, be retried for about two days.
	MaxAckTries = 14
	// ackAttempt is set in the number of an ack's attempt, and in that of no other.
	ackAttempt = 1 << 63
)

// ack is one row, from the commit of an answer until the receiver has dropped its copy.
type ack struct {
	Type     sharding.TypeName `cbor:"0,keyasint"`
	ID       string            `cbor:"1,keyasint"`
	Position Position          `cbor:"2,keyasint"`
	Due      int64             `cbor:"3,keyasint"` // time of the next attempt, or of the one that is running
	Tries    int               `cbor:"4,keyasint,omitempty"`

	number uint64 // of the Send that has caused it; part of the row's key
	index  int    // in the heap, plus one; 0: an attempt is running
}

func (a *ack) key() []byte { return rows.NumberedKey(rows.KeyAck, a.number) }

// Acks are the acks that an entity owes, at most one for each receiver. The zero value is empty.
type Acks struct {
	byNumber   map[uint64]*ack
	byReceiver map[receiver]*ack
	waiting    ackHeap

	running      int
	runningSince int64 // the time of the first ack that was started since none was running
}

// Load reads the row of an ack.
func (as *Acks) Load(r sharding.Row) error {
	number, err := rows.KeyNumber(r.Key)
	if err != nil {
		return err
	}
	a := &ack{number: number}
	err = rows.Decoder.Unmarshal(r.Value, a)
	if err == nil {
		as.add(a)
	}
	return err
}

// Len counts the acks.
func (as *Acks) Len() int { return len(as.byNumber) }

// Owe notes that the receiver of a Send may drop its answers up to a position. out must have the sender's copies of
// those that are not committed yet.
func (as *Acks) Owe(s *Item, upTo Position, now int64, out *rows.Output) {
	a := as.byReceiver[s.receiver()]
	if a == nil {
		a = &ack{Type: s.Type, ID: s.ID, Due: rows.CeilSecond(rows.AddTime(now, AckDelay)), number: s.Number}
		as.add(a)
	}
	a.Position, a.Tries = upTo, 0
	out.Write(rows.Put(a.key(), a))
}

// Due returns the earliest time of an ack, or 0. It counts those that are running, so that a crash loses none.
func (as *Acks) Due() int64 {
	switch {
	case as.running > 0:
		return as.runningSince
	case len(as.waiting) > 0:
		return as.waiting[0].Due
	}
	return 0
}

// Start adds the attempts whose time has come to out. from identifies the sender.
func (as *Acks) Start(from sharding.Incarnation, now int64, out *rows.Output) {
	for len(as.waiting) > 0 && as.waiting[0].Due <= now && as.running < maxInFlight {
		as.runningSince = as.Due()
		a := heap.Pop(&as.waiting).(*ack)
		as.running++
		do := sendAck(receiver{a.Type, a.ID}, from, a.Position)
		out.Start = append(out.Start, sharding.Start{Number: ackAttempt | a.number, Do: do})
	}
}

// sendAck returns an attempt whose reply is the position that the receiver has accepted.
func sendAck(to receiver, from sharding.Incarnation, upTo Position) attempt {
	return func(ctx context.Context, system sharding.System) ([]byte, error) {
		var r Receipt
		reply, err := system.AskEntity(ctx, to.t, to.id, Encode(Batch{From: from, Acked: &upTo}))
		if err == nil {
			err = Decode(reply, &r)
		}
		if err == nil && r.Failure != "" {
			err = errors.New(r.Failure)
		}
		return Encode(upTo), err
	}
}

// IsAck reports whether an attempt was one at an ack.
func IsAck(ended *sharding.Ended) bool { return ended.Number&ackAttempt != 0 }

// Complete handles the end of an attempt. The ack stays if that has failed, or if its position has risen meanwhile.
// On a full disk it is given up, because the store would refuse its new row, and with it the entity's other work.
func (as *Acks) Complete(ended *sharding.Ended, now int64, diskFull bool, out *rows.Output) {
	a := as.byNumber[ended.Number&^ackAttempt]
	if a == nil {
		return
	}
	as.remove(a)
	var accepted Position
	if ended.Err != nil || Decode(ended.Reply, &accepted) != nil {
		a.Tries++
	}
	if accepted == a.Position || a.Tries >= MaxAckTries || diskFull {
		out.Write(rows.Delete(a.key()))
		return
	}
	a.Due = rows.CeilSecond(rows.AddTime(now, AckDelay<<max(a.Tries, 0)))
	as.add(a)
	out.Write(rows.Put(a.key(), a))
}

func (as *Acks) add(a *ack) {
	if as.byNumber == nil {
		as.byNumber, as.byReceiver = map[uint64]*ack{}, map[receiver]*ack{}
	}
	as.byNumber[a.number], as.byReceiver[receiver{a.Type, a.ID}] = a, a
	heap.Push(&as.waiting, a)
}

func (as *Acks) remove(a *ack) {
	if a.index > 0 { // the entity has been loaded since the attempt began
		heap.Remove(&as.waiting, a.index-1)
	} else {
		as.running--
	}
	delete(as.byNumber, a.number)
	delete(as.byReceiver, receiver{a.Type, a.ID})
	if len(as.byNumber) == 0 {
		*as = Acks{} // maps do not shrink
	}
}

// ackHeap orders acks by time, and then by number.
type ackHeap []*ack

// Len implements heap.Interface, as do the following methods.
func (h ackHeap) Len() int { return len(h) }

func (h ackHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].Due, h[j].Due), cmp.Compare(h[i].number, h[j].number)) < 0
}

func (h ackHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i+1, j+1
}

func (h *ackHeap) Push(x any) {
	*h = append(*h, x.(*ack))
	x.(*ack).index = len(*h)
}

func (h *ackHeap) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last], *h, a.index = nil, (*h)[:last], 0
	return a
}
