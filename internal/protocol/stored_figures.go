package protocol

import (
	"encoding/binary"
	"errors"

	"github.com/droverhq/drover/sharding"
)

// VersionOfStoredFigures brings StoreFigures and EditNames.Measured.
const VersionOfStoredFigures = 15

// KindStoreFigures is the kind of StoreFigures.
const KindStoreFigures Kind = 91

const (
	// MaxStoredMetrics is the most metrics of a type with stored figures. Apply checks it.
	MaxStoredMetrics = 16
	// FiguresPerEntry is the most figures that are proposed in one StoreFigures.
	FiguresPerEntry = 4096
)

// StoreFigures records the last figures of some shards for a metric under a hard limit.
type StoreFigures struct {
	Type   sharding.TypeName `cbor:"0,keyasint"`
	Metric string            `cbor:"1,keyasint"`
	// Shards and ReadAt are the type's number of shards and the log's index when the figures were read. A shard that
	// has changed since is skipped, since it may have another name, other data or other keys now.
	Shards  uint32        `cbor:"2,keyasint"`
	ReadAt  uint64        `cbor:"3,keyasint"`
	Figures []ShardFigure `cbor:"4,keyasint,omitempty"` // NoFigure deletes one
	// Drop deletes all figures of the metric instead.
	Drop bool `cbor:"5,keyasint,omitempty"`
	// Restored says that the figures come from a backup. They only fill gaps, whether or not a shard has changed.
	Restored bool `cbor:"6,keyasint,omitempty"`
}

// ShardFigure is the figure of one shard.
type ShardFigure struct {
	_      struct{} `cbor:",toarray"`
	Shard  sharding.ShardID
	Figure Figure
}

// MeasuredName has the stored figures of a name, in the form of a declared load.
type MeasuredName struct {
	Name    string       `cbor:"0,keyasint"`
	Figures DeclaredLoad `cbor:"1,keyasint"`
}

// PackFigures encodes each figure plus one as a varint, so NoFigure takes one byte.
func PackFigures(figures []Figure) (packed []byte) {
	for _, f := range figures {
		packed = binary.AppendUvarint(packed, uint64(f+1))
	}
	return packed
}

var errBadFigures = errors.New("the figures are malformed, or more than the shards")

// UnpackFigures decodes the result of PackFigures for a type with some number of shards.
func UnpackFigures(packed []byte, shards uint32) (figures []Figure, _ error) {
	for len(packed) > 0 {
		value, size := binary.Uvarint(packed)
		if size <= 0 || value > uint64(MaxFigure)+1 || len(figures) >= int(shards) {
			return nil, errBadFigures
		}
		figures, packed = append(figures, Figure(value)-1), packed[size:]
	}
	return figures, nil
}
