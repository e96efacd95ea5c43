package events

import (
	"fmt"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// AuditedRequest summarizes one or more equal audit records.
type AuditedRequest struct {
	Action  string `json:"action"`
	Outcome string `json:"outcome"`
	Role    string `json:"role,omitempty"`
	Token   string `json:"token,omitempty"` // its name
	From    string `json:"from"`
	DryRun  bool   `json:"dryRun,omitempty"`
	Count   int    `json:"count"`
}

func audited(node sharding.NodeID, r protocol.AuditedRequest) Event {
	who, what := "An anonymous caller", r.Action
	if r.Token != "" {
		who = fmt.Sprintf("The %s token %s", r.Role, r.Token)
	} else if r.Role != "" {
		who = fmt.Sprintf("An unnamed %s token", r.Role)
	}
	if r.DryRun {
		what = "a dry run of " + what
	}
	if r.Type != "" {
		what += " for " + string(r.Type)
	}
	if r.Repeats > 0 {
		what += fmt.Sprintf(" %d times", r.Repeats+1)
	}
	return Event{
		Kind: Audited, Node: node, Type: r.Type,
		Text: fmt.Sprintf("%s requested %s: %s.", who, what, r.Outcome),
		Why:  fmt.Sprintf("The request came from %s to node %s.", r.From, node),
		Request: &AuditedRequest{
			Action: r.Action, Outcome: r.Outcome, Role: r.Role, Token: r.Token, From: r.From, DryRun: r.DryRun,
			Count: int(r.Repeats) + 1,
		},
	}
}
