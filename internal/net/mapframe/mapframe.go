// Package mapframe compresses large updates of the shard map. Their records repeat the IDs of few members and stores.
//
// A compressed frame is the usual header of two bytes, followed by one Zstandard frame that holds the original.
package mapframe

import (
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/droverhq/drover/internal/protocol"
)

const (
	since    = protocol.VersionOfHealth
	kind     = 29 // reserved in internal/protocol
	minBytes = 16 << 10
)

var (
	encoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(2),
			zstd.WithWindowSize(2<<20))
	})
	decoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(protocol.MaxFrame), zstd.WithDecoderConcurrency(1))
	})
)

// Encode returns the frame of an update. It is compressed if it is large.
func Encode(u *protocol.ShardMapUpdate) ([]byte, error) {
	frame, err := protocol.AppendFrame(nil, u)
	if err != nil || len(frame) < minBytes {
		return frame, err
	}
	e, err := encoder()
	if err != nil {
		return nil, err
	}
	return e.EncodeAll(frame, []byte{since, kind}), nil
}

// Decode reads any control frame, compressed or not.
func Decode(frame []byte) (protocol.Message, error) {
	if k, err := protocol.KindOf(frame); err != nil || k != kind {
		return protocol.DecodeFrame(frame)
	}
	d, err := decoder()
	if err == nil {
		frame, err = d.DecodeAll(frame[2:], nil)
	}
	if err != nil {
		return nil, fmt.Errorf("decompress a frame: %w", err)
	}
	return protocol.DecodeFrame(frame)
}
