package proxy

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// frame encodes a WebSocket frame. first is its first byte.
func frame(first byte, payload []byte, masked bool) []byte {
	b := []byte{first, byte(len(payload))}
	if len(payload) > 0xffff {
		b = binary.BigEndian.AppendUint64([]byte{first, 127}, uint64(len(payload)))
	} else if len(payload) > 125 {
		b = binary.BigEndian.AppendUint16([]byte{first, 126}, uint16(len(payload)))
	}
	if masked {
		b[1] |= 0x80
		b = append(b, 1, 2, 3, 4)
	}
	return append(b, payload...)
}

// areOpenFrames reports whether b consists of whole frames, of which none is a close frame.
func areOpenFrames(b []byte) bool {
	for len(b) > 0 {
		if len(b) < 2 || b[0]&0x0f == 8 {
			return false
		}
		header, length := 2, uint64(b[1]&0x7f)
		if extended := map[uint64]int{126: 2, 127: 8}[length]; extended > 0 {
			header += extended
			if len(b) < header {
				return false
			}
			length = binary.BigEndian.Uint64(append(make([]byte, 8-extended), b[2:header]...))
		}
		if b[1] >= 0x80 {
			header += 4
		}
		if len(b) < header || uint64(len(b)-header) < length {
			return false
		}
		b = b[header+int(length):]
	}
	return true
}

func FuzzFrames(f *testing.F) {
	for _, size := range []int{0, 1, 125, 126, 300} {
		payload := slices.Repeat([]byte{0x88}, size)
		f.Add(slices.Concat(frame(0x01, payload, false), frame(0x89, nil, true), frame(0x80, payload, true)), uint8(0))
		f.Add(slices.Concat(frame(0x82, payload, true), frame(0x88, nil, false), frame(0x81, nil, false)), uint8(6))
	}
	f.Add([]byte("\x82\x7f\x00\x00\x00\x00\x00\x00\x00\x02hi\x82\xff\xff\xff\xff\xff\xff\xff\xff\xffmask."), uint8(0))
	f.Fuzz(func(t *testing.T, stream []byte, step uint8) {
		var followed frames
		end := 0
		for part := range slices.Chunk(stream, int(step)+1) {
			followed.advance(part)
			end += len(part)
			require.Equal(t, areOpenFrames(stream[:end]), followed.mayClose(), "after %d bytes", end)
		}
	})
}
