package health

import (
	"encoding/binary"
	"errors"
	"time"
)

// Probe is a request for an echo, or the echo. Each travels on a connection that its sender has dialed, so one round
// trip tests both directions, for packets and for new connections.
//
//	flags (1 byte) | sequence number (4 bytes, big endian) | vote (16 bytes, optional) | padding
type Probe struct {
	Seq  uint32
	Echo bool
	// Urgent asks the receiver to probe and tick at the fast rate, because the sender has seen a late echo.
	Urgent bool
	// Paused says that the sender of an echo may just have been paused, so the network is not to blame for a delay.
	Paused  bool
	Vote    Vote // of an echo
	Padding int  // bytes
}

const (
	probeHeader = 5
	voteSize    = 16
	voteFlag    = 1 << 3
)

func (p *Probe) flags() [3]*bool { return [...]*bool{&p.Echo, &p.Urgent, &p.Paused} }

// Append appends the encoding of p.
func (p Probe) Append(b []byte) []byte {
	var flags byte
	for bit, set := range p.flags() {
		if *set {
			flags |= 1 << bit
		}
	}
	if p.Vote.Time != 0 {
		flags |= voteFlag
	}
	b = binary.BigEndian.AppendUint32(append(b, flags), p.Seq)
	if p.Vote.Time != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(p.Vote.Time))
		b = binary.BigEndian.AppendUint64(b, uint64(p.Vote.Steady))
	}
	return append(b, make([]byte, p.Padding)...)
}

// DecodeProbe ignores unknown flags and the content of the padding.
func DecodeProbe(b []byte) (Probe, error) {
	if len(b) < probeHeader {
		return Probe{}, errors.New("a probe is shorter than its header")
	}
	p := Probe{Seq: binary.BigEndian.Uint32(b[1:]), Padding: len(b) - probeHeader}
	for bit, set := range p.flags() {
		*set = b[0]&(1<<bit) != 0
	}
	if rest := b[probeHeader:]; b[0]&voteFlag != 0 && len(rest) >= voteSize && binary.BigEndian.Uint64(rest) != 0 {
		p.Vote = Vote{
			Time: int64(binary.BigEndian.Uint64(rest)), Steady: time.Duration(binary.BigEndian.Uint64(rest[8:])),
		}
		p.Padding -= voteSize
	}
	return p, nil
}
