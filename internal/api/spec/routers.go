package spec

import "github.com/droverhq/drover/sharding"

// Routers is GET /routers.
var Routers = declare[None, RoutersView](Route{
	Method: "GET", Pattern: "/routers", Access: Read,
	Summary: "List this node's routers and their target nodes",
})

// RoutersView is GET /routers.
type RoutersView struct {
	Routers []RouterView `json:"routers"`
}

// RouterView is one router of the node that answers.
type RouterView struct {
	Name     string       `json:"name"`
	Path     string       `json:"path"`
	Strategy string       `json:"strategy" oneOf:"round-robin,random,consistent-hashing,smallest-mailbox,broadcast"`
	Role     string       `json:"role"`    // empty: any node
	Routees  []RouteeView `json:"routees"` // by node
}

// RouteeView is a node as the router sees it.
type RouteeView struct {
	Node sharding.NodeID `json:"node"`
	// Taken is false where gossip takes the node for failed or the connection to it is broken, and others are
	// left.
	Taken bool   `json:"taken"`
	Sent  uint64 `json:"sent"`  // messages of this router
	Depth *int64 `json:"depth"` // messages that wait there, with smallest-mailbox; nil: not known
	Age   *int64 `json:"age"`   // of the report behind Depth, in ms
}

// AnswersView is what a router that broadcasts answers.
type AnswersView struct {
	Answers []AnswerView       `json:"answers"` // by node
	Failed  []FailedAnswerView `json:"failed"`  // those that gave none, by node
}

// AnswerView is the answer of one node.
type AnswerView struct {
	Node   sharding.NodeID `json:"node"`
	Answer any             `json:"answer"` // any JSON
}

// FailedAnswerView says why a node gave no answer, as a problem does.
type FailedAnswerView struct {
	Node   sharding.NodeID `json:"node"`
	Type   string          `json:"type"`
	Detail string          `json:"detail"`
}
