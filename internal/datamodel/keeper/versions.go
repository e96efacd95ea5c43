package keeper

import (
	"encoding/binary"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// VersionIn returns the version of the state in the value of its row, or 0 if it is missing or damaged. A change of
// the version writes that row whole, so the deltas do not matter.
func VersionIn(row []byte, service bool) int {
	version, _ := binary.Uvarint(row)
	switch {
	case version > contract.MaxVersion:
		return 0
	case service:
		return ServiceVersion(StateIn(row))
	}
	return int(version)
}

// ServiceVersion returns the version of an encoded ServiceState, or 0. It does not copy the state.
func ServiceVersion(state []byte) int {
	var s struct {
		Version int `cbor:"version"`
	}
	if cbor.Unmarshal(state, &s) != nil {
		return 0
	}
	return s.Version
}

// VersionCounts has the number of states of each version.
type VersionCounts map[int]int

// Above returns the number of states that are newer than a version, and the newest version among them.
func (c VersionCounts) Above(version int) (states, newest int) {
	for v, n := range c { // unordered: only counts
		if v > version {
			states, newest = states+n, max(newest, v)
		}
	}
	return states, newest
}
