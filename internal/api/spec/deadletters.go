package spec

import (
	"strings"

	"github.com/droverhq/drover/sharding"
)

// DeadLetters is GET /cluster/dead-letters.
var DeadLetters = declare[None, DeadLettersView](Route{
	Method: "GET", Pattern: "/cluster/dead-letters", Access: Read,
	Summary: "List this node's undelivered messages",
})

// AllDeadLetters is GET /cluster/dead-letters/all.
var AllDeadLetters = declare[None, AllDeadLettersView](Route{
	Method: "GET", Pattern: "/cluster/dead-letters/all", Access: Read,
	Summary: "Count the undelivered messages of all nodes, and list the latest",
})

// DeadLettersView is GET /cluster/dead-letters, of one node.
type DeadLettersView struct {
	Total   uint64           `json:"total"`   // since the start
	Letters []DeadLetterView `json:"letters"` // the latest, newest first
}

// DeadLetterView is one message that reached no entity, or no routee: then Path
// is set, and Type, Shard and Entity are not. The payload is not kept.
type DeadLetterView struct {
	Time   string            `json:"time"` // RFC 3339, UTC
	Type   sharding.TypeName `json:"type"`
	Shard  *sharding.ShardID `json:"shard"`
	Entity string            `json:"entity"` // bytes that are no UTF-8 are replaced; empty for the read token
	Path   string            `json:"path"`   // of a router's message
	From   sharding.NodeID   `json:"from"`   // the node that sent it
	Reason string            `json:"reason"`
	Bytes  int               `json:"bytes"`
	// EscapedID is the exact ID, percent-encoded. It is present only if Entity is not valid UTF-8.
	EscapedID string `json:"escapedId,omitempty"`
}

// AllDeadLettersView is GET /cluster/dead-letters/all.
type AllDeadLettersView struct {
	Total   uint64            `json:"total"`   // since each node started
	Recent  int               `json:"recent"`  // in the last 15 minutes, of those that the nodes still keep
	Letters []NodeLetterView  `json:"letters"` // the latest 50, newest first
	Silent  []sharding.NodeID `json:"silent"`  // did not reply in time
}

// NodeLetterView is a dead letter with the node that has recorded it.
type NodeLetterView struct {
	Node sharding.NodeID `json:"node"`
	DeadLetterView
}

// Restrict implements Restricter.
func (v *DeadLettersView) Restrict(admin bool) {
	for i := range v.Letters {
		v.Letters[i].restrict(admin)
	}
}

// Restrict implements Restricter.
func (v *AllDeadLettersView) Restrict(admin bool) {
	for i := range v.Letters {
		v.Letters[i].restrict(admin)
	}
}

// restrict hides entity IDs from the read token. A storage error repeats the ID as TYPE/ID. The reason of a refused
// Send names its sender, and has the receiver's own text.
func (l *DeadLetterView) restrict(admin bool) {
	if admin || l.Entity == "" {
		return
	}
	if strings.HasPrefix(l.Reason, "refused: ") {
		l.Reason = "refused"
	}
	l.Reason = strings.ReplaceAll(l.Reason, string(l.Type)+"/"+l.Entity, string(l.Type)+"/…")
	l.Entity, l.EscapedID = "", ""
}
