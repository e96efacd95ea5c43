package plan

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/sharding"
)

const (
	stateFormat = 1
	// MaxStateBytes limits a saved state, both as a file and after decompression.
	MaxStateBytes = 512 << 20
)

// State is the input of a plan. It has no entity data and no entity IDs.
type State struct {
	Leader *coordinator.Capture `cbor:"0,keyasint"`
	// Types and Signatures are missing from the state of a leader before v0.7.0.
	Types      map[sharding.TypeName]TypeChecks `cbor:"1,keyasint,omitempty"`
	Signatures []trust.Signature                `cbor:"2,keyasint,omitempty"` // of any modules
	Workers    int                              `cbor:"3,keyasint,omitempty"` // how many of Leader.Members are no nodes

	// OnNode is set by a node that makes the plan itself: see CheckSize.
	OnNode bool `cbor:"-"`
}

// TypeChecks is what the checks of a change need to know of a type, besides the coordinator's state.
type TypeChecks struct {
	Trust    trust.Policy      `cbor:"0,keyasint"`
	Shadow   []finding.Finding `cbor:"1,keyasint,omitempty"` // from its real calls
	Volatile bool              `cbor:"2,keyasint,omitempty"` // see VolatileReshard
	// Entity and Metrics are from the leader's file. Entity is empty if that is unknown.
	Entity  string   `cbor:"3,keyasint,omitempty"`
	Metrics []string `cbor:"4,keyasint,omitempty"`
	// Failing counts the shards that real workers fail to run or prepare, unlike simulated ones.
	Failing int `cbor:"5,keyasint,omitempty"`
	// Down lists, in order, the shards that real workers have not served for over a lease.
	Down []sharding.ShardID `cbor:"6,keyasint,omitempty"`
}

// Encode returns the number of the format, followed by compressed CBOR.
func (s State) Encode() ([]byte, error) {
	b := bytes.NewBuffer([]byte{stateFormat})
	w, err := gzip.NewWriterLevel(b, gzip.BestSpeed)
	if err == nil {
		err = errors.Join(cbor.NewEncoder(w).Encode(s), w.Close())
	}
	return b.Bytes(), err
}

// Decode is the inverse of Encode.
func Decode(b []byte) (s State, err error) {
	if len(b) == 0 || b[0] != stateFormat {
		return s, errors.New("the state is missing, or has the format of another release")
	}
	r, err := gzip.NewReader(bytes.NewReader(b[1:]))
	if err == nil {
		b, err = io.ReadAll(io.LimitReader(r, MaxStateBytes))
	}
	var mode cbor.DecMode
	if err == nil {
		mode, err = cbor.DecOptions{MaxArrayElements: sharding.MaxShards}.DecMode()
	}
	if err == nil {
		err = mode.Unmarshal(b, &s)
	}
	if err == nil && s.Leader == nil {
		err = errors.New("it is empty")
	}
	if err != nil {
		return State{}, fmt.Errorf("the state is damaged: %w", err)
	}
	return s, nil
}
