// Package wire has what both clients of the HTTP API read: problems and streams of server-sent events. Applications
// link it through package client, so it imports no third-party package of its own.
package wire

import (
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// ProblemType is the content type of a Problem.
const ProblemType = "application/problem+json"

// Problem is the body of an error response (RFC 9457).
type Problem struct {
	Type     string            `json:"type"`
	Title    string            `json:"title"`
	Status   int               `json:"status"`
	Detail   string            `json:"detail,omitempty"`
	Code     string            `json:"code,omitempty"`
	Hint     string            `json:"hint,omitempty"`
	Findings []problem.Finding `json:"findings,omitempty"`
	Known    []string          `json:"known,omitempty"`
	// Overloaded is set if the problem is "unavailable" because of too much work.
	Overloaded bool `json:"overloaded,omitempty"`
	// Mailbox is set if an entity's earlier messages keep an inspection from starting.
	Mailbox *problem.Mailbox `json:"mailbox,omitempty"`
	// Only a redirect has these.
	Shard *sharding.ShardID `json:"shard,omitempty"`
	Node  sharding.NodeID   `json:"node,omitempty"`
	HTTP  string            `json:"http,omitempty"`
	Epoch sharding.Epoch    `json:"epoch,omitempty"`
}

// Kind returns the kind of the problem, or "" if its type is not one of Drover's.
func (p *Problem) Kind() problem.Kind {
	if kind, ok := strings.CutPrefix(p.Type, problem.Kind("").Type()); ok {
		return problem.Kind(kind)
	}
	return ""
}
