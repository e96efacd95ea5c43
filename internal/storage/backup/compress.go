package backup

import (
	"sync"

	"github.com/klauspost/compress/zstd"
)

// Each frame is compressed alone, so that pages are compressed in parallel and memory stays bounded.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		return mustBuild(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
			zstd.WithWindowSize(pageBytes), zstd.WithEncoderConcurrency(pagesAtOnce)))
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		return mustBuild(zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxFrame)))
	})
)

func mustBuild[T any](v T, err error) T {
	if err != nil {
		panic("backup: " + err.Error()) // the options are constant
	}
	return v
}
