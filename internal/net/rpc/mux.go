package rpc

import (
	"context"
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/net/transport"
)

// Handler serves one method. A handler that only the leader can serve returns ErrNotLeader on other nodes.
type Handler func(ctx context.Context, from transport.Peer, body []byte) ([]byte, error)

// GroupHandler serves several methods.
type GroupHandler func(ctx context.Context, from transport.Peer, method string, body []byte) ([]byte, error)

// Mux routes incoming calls to their handlers. The zero value is ready for use. Register all handlers before the first
// call is served.
type Mux struct {
	handlers map[string]Handler
	groups   []group
}

type group struct {
	matches func(method string) bool
	serve   GroupHandler
}

// Handle registers the handler of a method. It panics if the method already has one.
func (m *Mux) Handle(method string, h Handler) {
	if _, taken := m.handlers[method]; taken {
		panic("rpc: method " + method + " is registered twice")
	}
	if m.handlers == nil {
		m.handlers = map[string]Handler{}
	}
	m.handlers[method] = h
}

// HandleGroup registers a handler for the methods that match, for a service that does its own routing.
func (m *Mux) HandleGroup(matches func(method string) bool, h GroupHandler) {
	m.groups = append(m.groups, group{matches, h})
}

// Decoded adapts a function that takes a CBOR request to a Handler.
func Decoded[T any](serve func(context.Context, transport.Peer, T) ([]byte, error)) Handler {
	return func(ctx context.Context, from transport.Peer, body []byte) ([]byte, error) {
		var request T
		if err := Unmarshal(body, &request); err != nil {
			return nil, fmt.Errorf("the call cannot be read: %w", err)
		}
		return serve(ctx, from, request)
	}
}

// Serve runs the handler of a method and returns its reply in an envelope.
func (m *Mux) Serve(ctx context.Context, from transport.Peer, method string, body []byte) ([]byte, error) {
	out, err := m.route(ctx, from, method, body)
	o := envelope{Body: out}
	var p *problem.Error
	switch {
	case errors.Is(err, ErrNotLeader):
		o = envelope{Kind: kindNotLeader}
	case errors.As(err, &p):
		o = envelope{Kind: p.Kind.String(), Detail: p.Detail, Hint: p.Hint, Findings: p.Findings, Known: p.Known}
	case err != nil:
		return nil, err
	}
	return cbor.Marshal(o)
}

func (m *Mux) route(ctx context.Context, from transport.Peer, method string, body []byte) ([]byte, error) {
	if h, ok := m.handlers[method]; ok {
		return h(ctx, from, body)
	}
	for _, g := range m.groups {
		if g.matches(method) {
			return g.serve(ctx, from, method, body)
		}
	}
	return nil, fmt.Errorf("this node does not know the call %q: %s", method, reason.UnknownCallText)
}
