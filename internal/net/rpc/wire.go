package rpc

import (
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// envelope wraps every reply. It holds either a body or an error with its kind.
type envelope struct {
	Body   []byte `cbor:"0,keyasint,omitempty"`
	Kind   string `cbor:"1,keyasint,omitempty"` // a problem.Kind or kindNotLeader; empty for success
	Detail string `cbor:"2,keyasint,omitempty"`
	Hint   string `cbor:"3,keyasint,omitempty"`
	// Findings and Known are a problem's.
	Findings []problem.Finding `cbor:"4,keyasint,omitempty"`
	Known    []string          `cbor:"5,keyasint,omitempty"`
}

// kindNotLeader is the envelope kind of ErrNotLeader.
const kindNotLeader = "not-leader"

var decoding = func() cbor.DecMode {
	m, err := cbor.DecOptions{DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: 16}.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return m
}()

// Unmarshal decodes a CBOR body that came from another node, with limits on nesting and duplicate keys.
func Unmarshal(body []byte, v any) error { return decoding.Unmarshal(body, v) }

// unwrap returns the body or the error in a reply envelope.
func unwrap(from sharding.Member, method string, reply []byte) ([]byte, error) {
	var e envelope
	if err := Unmarshal(reply, &e); err != nil {
		return nil, fmt.Errorf("%s answered %s with an invalid reply: %w", from, method, err)
	}
	switch e.Kind {
	case "":
		return e.Body, nil
	case kindNotLeader:
		return nil, ErrNotLeader
	}
	return nil, &problem.Error{
		Kind:     problem.Kind(e.Kind),
		Detail:   e.Detail,
		Hint:     e.Hint,
		Findings: e.Findings,
		Known:    e.Known,
	}
}
