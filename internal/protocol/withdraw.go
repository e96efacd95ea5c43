package protocol

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/droverhq/drover/sharding"
)

// Withdraw says that the caller of an ask has gone, so the ask should not be started (class data). It may arrive before
// the ask, after it or never, and has no answer.
type Withdraw struct {
	Type     sharding.TypeName // empty for an ask to a routee
	Shard    sharding.ShardID
	Sender   sharding.Incarnation // of the ask
	Ask      uint64
	Hops     uint8  // at most MaxHops
	Deadline uint32 // ms that the ask had left when this was sent
}

func (*Withdraw) FrameKind() FrameKind { return FrameWithdraw }

func appendWithdraw(dst []byte, m *Withdraw) ([]byte, error) {
	dst, err := appendName(dst, string(m.Type), "type", MaxName)
	if err != nil {
		return nil, err
	}
	dst = binary.AppendUvarint(dst, uint64(m.Shard))
	dst = append(dst, m.Sender[:]...)
	dst = binary.AppendUvarint(dst, m.Ask)
	dst = append(dst, m.Hops)
	return binary.AppendUvarint(dst, uint64(m.Deadline)), nil
}

func decodeWithdraw(r *dataReader) (Message, error) {
	m := &Withdraw{
		Type:   sharding.TypeName(r.name(MaxName)),
		Shard:  r.shard(),
		Sender: r.incarnation(),
		Ask:    r.uvarint(),
		Hops:   r.byte(),
	}
	deadline := r.uvarint()
	if deadline > math.MaxUint32 {
		r.fail(fmt.Errorf("deadline %d is out of range", deadline))
	}
	m.Deadline = uint32(deadline)
	r.end()
	if r.err != nil {
		return nil, fmt.Errorf("withdraw frame: %w", r.err)
	}
	return m, nil
}
