package lease

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/droverhq/drover/sharding"
)

// Frame is a ping, or the promise that repeats it and adds Fence.
//
//	kind (1 byte) | SentAt | Duration | Version | Fence (8 bytes each, big endian)
type Frame struct {
	Promise  bool
	SentAt   sharding.Instant // of the ping, on its sender's clock
	Duration time.Duration
	Version  uint64 // of the set of voters
	Fence    uint64 // F
}

const frameSize = 1 + 4*8

// Append appends the encoding of f.
func (f Frame) Append(b []byte) []byte {
	if b = append(b, 0); f.Promise {
		b[len(b)-1] = 1
	}
	for _, n := range [...]uint64{uint64(f.SentAt), uint64(f.Duration), f.Version, f.Fence} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

// Decode ignores bytes that a later release may append.
func Decode(b []byte) (Frame, error) {
	if len(b) < frameSize || b[0] > 1 {
		return Frame{}, fmt.Errorf("a frame of %d bytes is neither a ping nor a promise", len(b))
	}
	field := func(i int) uint64 { return binary.BigEndian.Uint64(b[1+8*i:]) }
	f := Frame{b[0] == 1, sharding.Instant(field(0)), time.Duration(field(1)), field(2), field(3)}
	if f.Duration <= 0 || f.Duration > MaxDuration {
		return Frame{}, fmt.Errorf("a short lease of %s is out of range: the limit is %s", f.Duration, MaxDuration)
	}
	return f, nil
}
