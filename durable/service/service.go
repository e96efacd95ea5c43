// Package service runs a kind of package durable outside the node, so that the stock binary can host it.
//
// For entity = "http", [ListenAndServe] or [NewHandler] serves the kind from a stateless process:
//
//	kind := durable.New("cart", durable.Options[Cart]{}, durable.On(Add, add))
//	err := service.ListenAndServe(ctx, kind)
//
// For entity = "wasm", build for wasip1 with -buildmode=c-shared, and call Register, which exists only there:
//
//	func init() { service.Register(kind) }
//
// States, messages and replies are JSON. A kind with events, or with a state that JSON cannot hold, is refused. Ask
// within a turn returns an error. See docs/services/go.md.
package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// Option configures a service.
type Option func(*server)

// WithRelease names this build of the code in "drover service list" and in the history of entities. It is free text of
// at most 200 bytes. Without it, the history names a hash of the executable.
func WithRelease(release string) Option { return func(s *server) { s.description.Release = release } }

// WithLogger sets the logger for panics, failed effects and Turn.Logger. The default writes text to stderr.
func WithLogger(log *slog.Logger) Option { return func(s *server) { s.log = log } }

// server answers the requests of the service protocol.
type server struct {
	kind        contract.Served
	description contract.Description
	release     string // in contract.ReleaseHeader
	log         *slog.Logger
	secrets     [][]byte // nil: calls need no signature
	effects     effects
}

func newServer(kind sharding.Kind, options []Option) (*server, error) {
	servable, ok := kind.NewKeeper().(contract.ServableKind)
	if !ok {
		return nil, fmt.Errorf("the kind %q cannot be a service: make it with durable.New", kind.Name())
	}
	served, err := servable.Servable()
	if err != nil {
		return nil, fmt.Errorf("the kind %q cannot be a service: %w", kind.Name(), err)
	}
	s := &server{kind: served, description: served.Describe(), log: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	for _, option := range options {
		option(s)
	}
	if n := len(s.description.Release); n > contract.MaxName {
		return nil, fmt.Errorf("the release has %d bytes: use at most %d", n, contract.MaxName)
	}
	return s, nil
}

// fullAnswer is the size of an answer from which each entity gets only one more turn.
const fullAnswer = contract.MaxBody / 2

var errBadRequest = errors.New("invalid request")

// call answers one request.
func (s *server) call(ctx context.Context, body []byte) ([]byte, error) {
	r, err := decodeRequest(body)
	if err != nil {
		return nil, fmt.Errorf("%w: want a JSON object of the Drover service protocol", errBadRequest)
	}
	if r.V != contract.Version {
		return nil, fmt.Errorf("%w: this service speaks version %d of the protocol, not %d", errBadRequest,
			contract.Version, r.V)
	}
	switch r.Op {
	case contract.OpDescribe:
		d := s.description
		d.Checks = r.Checks
		return codec.JSON(nil, &d)
	case contract.OpTurns:
		return s.turns(ctx, r)
	case contract.OpEffect:
		if !s.effects.begin() {
			return nil, errStopping
		}
		defer s.effects.running.Done()
		answer, err := s.kind.Effect(ctx, s.log, r)
		if retry, ok := errors.AsType[*contract.RetryError](err); ok {
			return codec.JSON(nil, &map[string]*contract.RetryError{"retry": retry})
		}
		if err != nil {
			if ctx.Err() == nil { // otherwise the node has cancelled it
				s.log.Warn("an effect failed", "type", r.Type, "id", r.ID, "effect", r.Name, "error", err)
			}
			return nil, err
		}
		return codec.JSON(nil, &answer)
	}
	return nil, fmt.Errorf("%w: unknown op %.40q", errBadRequest, r.Op)
}

func (s *server) turns(ctx context.Context, r *contract.Request) ([]byte, error) {
	results, room := make([]*contract.Result, len(r.Entities)), fullAnswer
	for i, e := range r.Entities {
		if e == nil || len(e.Turns) == 0 {
			return nil, fmt.Errorf("%w: entity %d has no turns", errBadRequest, i)
		}
		result, size := s.kind.Turns(ctx, s.log, r.Type, e, room)
		results[i], room = result, room-size
	}
	return encodeResults(results)
}
