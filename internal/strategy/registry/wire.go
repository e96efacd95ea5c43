package registry

import (
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/trust"
)

// The calls between nodes. Their names and bodies are part of the wire protocol.
const (
	CallGetModule     = "module.get/1"     // digest → module
	CallPutModule     = "module.put/1"     // module → digest; only from coordinators
	CallGetSignatures = "signatures.get/1" // digest → Signatures
	CallPutSignatures = "signatures.put/1" // Signatures → nothing; only from coordinators
)

// Signatures carries signatures of a module.
type Signatures struct {
	Digest     digest.Digest     `cbor:"0,keyasint"`
	Signatures []trust.Signature `cbor:"1,keyasint"`
}

var decoding = func() cbor.DecMode {
	m, err := cbor.DecOptions{DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: 16}.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return m
}()

// Serves reports whether a call is one of this package's.
func Serves(method string) bool {
	switch method {
	case CallGetModule, CallPutModule, CallGetSignatures, CallPutSignatures:
		return true
	}
	return false
}

// Serve answers a call of another node. isCoordinator says that the caller may be a Raft server.
func (r *Registry) Serve(method string, body []byte, isCoordinator bool) ([]byte, error) {
	switch method {
	case CallGetModule:
		if len(body) != len(digest.Digest{}) {
			return nil, errors.New("module.get wants a digest of 32 bytes")
		}
		return r.store.Get(digest.Digest(body))
	case CallPutModule:
		if !isCoordinator {
			return nil, errors.New("only a coordinator stores modules on other nodes")
		}
		d, err := r.store.Put(body)
		return d[:], err
	case CallGetSignatures:
		if len(body) != len(digest.Digest{}) {
			return nil, errors.New("signatures wants a digest of 32 bytes")
		}
		d := digest.Digest(body)
		return cbor.Marshal(Signatures{Digest: d, Signatures: r.store.Signatures(d)})
	case CallPutSignatures:
		if !isCoordinator {
			return nil, errors.New("only a coordinator stores signatures on other nodes")
		}
		var sent Signatures
		if err := decoding.Unmarshal(body, &sent); err != nil {
			return nil, fmt.Errorf("signatures: %w", err)
		}
		return nil, r.PutSignatures(sent.Digest, sent.Signatures)
	}
	return nil, fmt.Errorf("this node does not know the call %q: it runs another release", method)
}
