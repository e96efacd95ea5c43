package httpapi

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
)

const (
	// Each stream looks for news by itself, so the coordinator neither knows of readers nor waits for a slow one.
	streamLook  = 200 * time.Millisecond
	mostStreams = 256
)

// streams are the answers that go on until somebody ends them.
type streams struct {
	open   atomic.Int32
	ending atomic.Bool // the server shuts down, and waits for all answers
}

func (s *Server) events(c *call) error {
	last, err := events.ParseID(c.r.Header.Get(spec.LastEventHeader))
	if err != nil {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: spec.LastEventHeader + ": " + err.Error(),
			Hint:   "send the id of the last event that you have, or none for the whole history",
		}
	}
	defer s.streams.open.Add(-1)
	if s.streams.open.Add(1) > mostStreams {
		return &problem.Error{
			Kind:   problem.Busy,
			Detail: fmt.Sprintf("%d clients are already streaming events from this node", mostStreams),
			Hint:   "ask another node: all serve the same events",
		}
	}
	return s.stream(c, last)
}

func (s *Server) stream(c *call, last events.ID) error {
	follow := c.query.Get("follow") != "false" && c.r.Method != http.MethodHead
	look := time.NewTicker(streamLook)
	defer look.Stop()

	var wrote time.Time
	for {
		if !wrote.IsZero() && s.guard.check(c, read) != nil {
			return nil // its token was removed, which the client hears when it reconnects
		}
		page, err := s.node.Events(c.r.Context(), last)
		if err != nil && follow && !wrote.IsZero() {
			return nil // the client comes again, and hears then what is wrong
		}
		if err != nil {
			return err
		}
		if len(page.Events) > 0 || time.Since(wrote) >= spec.StreamPulse {
			if !c.sendEvents(page.Events) {
				return nil
			}
			wrote = time.Now()
		}
		if n := len(page.Events); n > 0 {
			last = page.Events[n-1].ID
		}

		if page.More {
			continue
		}
		if !follow || s.streams.ending.Load() {
			return nil
		}
		select {
		case <-look.C:
		case <-c.r.Context().Done():
			return nil
		}
	}
}

// sendEvents writes events, or a comment if there are none. It is false once the client is gone or does not read.
func (c *call) sendEvents(list []*events.Event) bool {
	h := c.w.Header()
	h.Set("Content-Type", wire.EventStream)
	h.Set("X-Accel-Buffering", "no") // nginx would hold events back
	h["Cache-Control"] = noStore

	var text []byte
	for _, e := range list {
		data, err := marshal(e) // on one line, whatever users have written
		if err != nil {
			return false
		}
		text = fmt.Appendf(text, "id: %s\ndata: %s\n\n", e.ID, data)
	}
	if text == nil {
		text = []byte(":\n\n")
	}
	control := http.NewResponseController(c.w)
	_ = control.SetWriteDeadline(time.Now().Add(2 * spec.StreamPulse)) // a writer of tests has none
	_, err := c.w.Write(text)
	return err == nil && control.Flush() == nil
}

var eventRoutes = []route{
	{
		method:   http.MethodGet,
		pattern:  "/cluster/events",
		access:   read,
		summary:  "Stream past and live events as server-sent events; the data of each is an `Event`",
		query:    []param{{Name: "follow", Doc: "false stops after past events", OneOf: []string{"true", "false"}}},
		headers:  []param{{Name: spec.LastEventHeader, Doc: "resume after this event; works on any node"}},
		status:   200,
		reply:    textOf(wire.EventStream),
		problems: []problem.Kind{problem.Unavailable, problem.Busy},
		ownTime:  true,
		handle:   (*Server).events,
	},
}
