package control

import (
	"sync"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/net/mapframe"
	"github.com/droverhq/drover/internal/protocol"
)

// mapUpdates encodes updates of the shard map. Most members get the same one in a row, and share its frames.
type mapUpdates struct {
	tooLarge logging.Limiter          // of warnings about messages that no queue takes
	last     *protocol.ShardMapUpdate // the latest update that was sent in one frame
	frame    []byte                   // of last
	first    *protocol.ShardMapUpdate // the first part of the latest update that had several
	parts    []encoder                // of that update
}

// encoder makes a frame when the first connection needs it, so that the coordinator does not wait.
type encoder func() ([]byte, error)

// frameOf encodes a message.
func (u *mapUpdates) frameOf(version uint8, m protocol.Message) ([]byte, error) {
	update, isUpdate := m.(*protocol.ShardMapUpdate)
	if !isUpdate {
		return protocol.AppendFrameUnder(version, nil, m)
	}
	if update != u.last {
		frame, err := mapframe.Encode(update)
		if err != nil {
			return nil, err
		}
		u.last, u.frame = update, frame
		u.first, u.parts = nil, nil // they may hold a full map
	}
	return u.frame, nil
}

// gather collects the parts of an update, and returns all of them when the last one arrives.
func (u *mapUpdates) gather(part *protocol.ShardMapUpdate) []encoder {
	if part.Part == 0 && part != u.first {
		u.first, u.parts = part, nil
	}
	if int(part.Part) == len(u.parts) {
		u.parts = append(u.parts, sync.OnceValues(func() ([]byte, error) { return mapframe.Encode(part) }))
	}
	if part.More {
		return nil
	}
	return u.parts
}
