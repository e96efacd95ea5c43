// Package routing hosts a node's routers and routees. It connects the router.Hub to the transport, the dead
// letters and the withdrawals, opens the routers and routees of node.toml, and shuts them down.
//
// Goroutines: none of its own. The workers of routees belong to the hub.
package routing

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// Service is a node's part of the cluster's routers.
type Service struct {
	Hub   *router.Hub
	Named []Router // the routers of node.toml, in its order; set by Open

	name    string
	log     *slog.Logger
	sender  sender
	closers []func() // of the HTTP routees
}

// Router is a [[router]] of node.toml.
type Router struct {
	Config config.Router
	*router.Router
}

// New returns the Service of the named node. Its hub accepts routees at once. Until Attach, sends fail with
// notRunning.
func New(name string, notRunning error, now func() sharding.Instant, log *slog.Logger) *Service {
	s := &Service{name: name, log: log, sender: sender{notRunning: notRunning}}
	s.Hub = router.NewHub(router.Config{
		Self:       sharding.Member{Node: sharding.NodeID(name)},
		Sender:     &s.sender,
		Now:        now,
		Logger:     log,
		DeadLetter: s.sender.deadLetter,
	})
	return s
}

// Attach connects the hub to the running node.
func (s *Service) Attach(self sharding.Member, t *transport.Transport, data *dataplane.Plane) {
	s.sender.link.Store(&link{self, t, data})
}

// Open creates the routees and routers of node.toml. Call Close even if it fails.
func (s *Service) Open(routees []config.Routee, routers []config.Router) error {
	for _, r := range routees {
		handle := router.RouteeFunc(builtin.Echo)
		if r.Handler == config.RouteeHTTP {
			post, stop := builtin.Post(s.name, r.URL, r.Workers)
			handle, s.closers = post, append(s.closers, stop)
		}
		options := router.RouteeOptions{Workers: r.Workers, MailboxSize: r.MailboxSize}
		if _, err := s.Hub.Register(r.Path, handle, options); err != nil {
			return fmt.Errorf("[[routee]] of node.toml: %w", err)
		}
	}
	for _, r := range routers {
		strategy, err := router.ParseStrategy(r.Strategy.String())
		if err != nil {
			return fmt.Errorf("[[router]] %s: %w", r.Name, err)
		}
		opened, err := router.Open(s.Hub, r.Path, strategy, router.Name(r.Name), router.Role(r.Role),
			router.MailboxDepthRefresh(r.DepthRefresh), router.MailboxDepthStaleAfter(r.DepthStale),
			router.ExtractPayloadKey(func(payload []byte) string { return Field(payload, r.Key) }))
		if err != nil {
			return fmt.Errorf("[[router]] %s: %w", r.Name, err)
		}
		s.Named = append(s.Named, Router{r, opened})
	}
	return nil
}

// Drain stops the routees once they have handled their mailboxes. The last part of the time until the deadline,
// reserve, is left for replies.
func (s *Service) Drain(ctx context.Context, deadline time.Time, reserve time.Duration) {
	work, cancel := context.WithDeadline(ctx, deadline.Add(-reserve))
	defer cancel()
	if err := s.Hub.Close(work); err != nil {
		s.log.Warn("messages to routees were cut short",
			"error", err, "hint", "a longer shutdown_timeout leaves them more time")
		last, cancel := context.WithDeadline(ctx, deadline.Add(-reserve/2))
		defer cancel()
		_ = s.Hub.Close(last) // the handlers are canceled now; this lets their errors reach the callers
	}
}

// Close cancels the routees' handlers and waits up to timeout for them to return.
func (s *Service) Close(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	canceled, cancelNow := context.WithCancel(ctx)
	cancelNow()
	_ = s.Hub.Close(canceled) // only cancels the handlers; those that ignore it are reported below
	if err := s.Hub.Close(ctx); err != nil {
		s.log.Warn("routees are abandoned: their handlers ignore the cancellation of their context", "error", err)
	}
	for _, stop := range s.closers {
		stop()
	}
}

// Field returns a field of a JSON payload as text, or "" if it is missing or null.
func Field(payload []byte, name string) string {
	if len(payload) == 0 || sharding.Format(payload[0]) != sharding.FormatJSON {
		return ""
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(payload[1:], &fields); err != nil {
		return ""
	}
	raw := fields[name]
	var text string
	if err := json.Unmarshal(raw, &text); err != nil { // a number, say
		return string(raw)
	}
	return text
}
