package router

import (
	"errors"
	"fmt"

	"github.com/droverhq/drover/sharding"
)

var (
	// ErrNoRoutees says that there is no node to which the message could go. It surely was not sent.
	ErrNoRoutees = errors.New("no routees: no eligible node is up")
	// ErrNoRoutee says that the node which the router chose has nothing
	// registered under the path. The error is a *NoRouteeError.
	ErrNoRoutee = errors.New("no routee under this path")
	// ErrBusy says that there is no room at present. A Sender returns it for a
	// frame, and a RouteeFunc when it cannot work now. Ask returns it, wrapped, in
	// both cases, and when a mailbox is full. The message surely was not begun.
	ErrBusy = errors.New("busy")
	// ErrGone says that the cluster gave the node up before it answered, or that
	// this node was stopped. The message may have been handled, or not.
	ErrGone = errors.New("the node is gone, the outcome is unknown")
	// ErrStopped says that the router, or its node, has been stopped: the message surely was not sent.
	ErrStopped = errors.New("the router has been stopped")
)

// relayed is an error about a message that a handler has sent on. If the handler
// returns it, that says nothing about the handler's own message, which it has begun.
type relayed struct{ error }

func (r relayed) Unwrap() error { return r.error }

// NoRouteeError names the node that has no routee. It is an ErrNoRoutee.
type NoRouteeError struct {
	Node sharding.NodeID
	Path string
}

// Error names the node and the path.
func (e *NoRouteeError) Error() string {
	return fmt.Sprintf("node %s has no routee under %s", e.Node, e.Path)
}

// Is makes it an ErrNoRoutee.
func (e *NoRouteeError) Is(target error) bool { return target == ErrNoRoutee }

// RouteeError is what a routee's handler returned.
type RouteeError struct {
	Node sharding.NodeID
	Text string
}

// Error gives the handler's words.
func (e *RouteeError) Error() string { return e.Text }
