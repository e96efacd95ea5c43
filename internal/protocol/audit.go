package protocol

import "github.com/droverhq/drover/sharding"

// KindAudit is the entry that announces operators' requests to the readers of events. It changes no state.
const KindAudit Kind = 75

// MaxAuditedRequests bounds the requests in one entry.
const MaxAuditedRequests = 64

// Audit is the body of KindAudit.
type Audit struct {
	Node     sharding.NodeID  `cbor:"0,keyasint"` // that has served the requests
	Requests []AuditedRequest `cbor:"1,keyasint"`
}

// AuditedRequest summarizes an audit record.
type AuditedRequest struct {
	Action  string            `cbor:"0,keyasint"`
	Outcome string            `cbor:"1,keyasint"`
	Role    string            `cbor:"2,keyasint,omitempty"`
	Token   string            `cbor:"3,keyasint,omitempty"` // its name
	From    string            `cbor:"4,keyasint,omitempty"`
	Type    sharding.TypeName `cbor:"5,keyasint,omitempty"`
	DryRun  bool              `cbor:"6,keyasint,omitempty"`
	Repeats uint32            `cbor:"7,keyasint,omitempty"` // equal requests that have followed
}
