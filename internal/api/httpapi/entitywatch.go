package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/entity/watch"
	"github.com/droverhq/drover/sharding"
)

// EntityWatcher watches the reading commands of entities.
type EntityWatcher interface {
	// WatchEntity is that of watch.Hub.
	WatchEntity(t sharding.TypeName, id string, command []byte) (answers <-chan *watch.Answer, stop func(), err error)
	LogReader
}

const (
	maxWatches = 10_000
	// watchWriteTimeout is how long a watcher may take for stallBytes before it is dropped.
	watchWriteTimeout = 30 * time.Second
	// watchGrace replaces that timeout once the node is stopping.
	watchGrace = 500 * time.Millisecond
)

var (
	errWatchesEnd = &problem.Error{
		Kind: problem.Unavailable, Detail: "this node is stopping", Hint: "watch through another node",
	}
	errWatchBudget = &problem.Error{
		Kind:   problem.Unavailable,
		Detail: "this node is sending as many replies as its memory limit allows",
		Hint:   "watch again later or through another node, or watch a command with a smaller reply",
	}
)

var entityWatchRoutes = []route{{
	method:  http.MethodGet,
	pattern: "/entities/{type}/{id}/watch",
	access:  client,
	summary: "Stream the reply of a durable entity's reading command as server-sent events, whenever it changes",
	query:   []param{{Name: "command", Doc: `a reading command as JSON, such as {"get":true}`, Required: true}},
	status:  200,
	reply:   textOf(wire.EventStream),
	ownTime: true,
	problems: []problem.Kind{
		problem.BadEntityID, problem.BadMessage, problem.UnknownType, problem.NotDurable, problem.Conflict,
		problem.Unavailable, problem.Busy,
	},
	handle: (*Server).watchEntity,
}}

// entityWatches counts the open watches of a server.
type entityWatches struct {
	open   atomic.Int64
	beside atomic.Int64    // the connections that waiting workers keep for their calls
	ending context.Context // done once the node is stopping
	end    context.CancelFunc
}

func (s *Server) initWatches() {
	s.watches.ending, s.watches.end = context.WithCancel(context.Background())
	s.registry.MustRegister(
		prometheus.NewGaugeFunc(
			prometheus.GaugeOpts{Name: "drover_watches", Help: "Open watches, and waits of workers or for a map."},
			func() float64 { return float64(s.watches.open.Load()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "drover_watches_limit", Help: "Maximum open watches."},
			func() float64 { return float64(s.watchLimit()) }),
	)
}

// watchConns returns how many connections watches may occupy. It leaves a quarter to other requests.
func (s *Server) watchConns() int64 { return s.conns.max - s.conns.max/4 }

// watchLimit returns how many watches may be open at present.
func (s *Server) watchLimit() int64 { return min(maxWatches, s.watchConns()-s.watches.beside.Load()) }

func (s *Server) watchEntity(c *call) error {
	t, id, command := sharding.TypeName(c.params[0]), c.params[1], []byte(c.query.Get("command"))
	if err := sharding.CheckEntityID(id); err != nil {
		return err
	}
	if !utf8.Valid(command) || !json.Valid(command) {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "parameter command is " + quote(string(command)) + ": want one JSON value",
			Hint:   `curl encodes it with: -G --data-urlencode 'command={"get":true}'`,
		}
	}
	defer s.watches.open.Add(-1)
	if err := s.admitWatch(c); err != nil {
		return err
	}
	answers, stop, err := s.node.WatchEntity(t, id, command)
	if err != nil {
		return s.withTypes(t, err)
	}
	defer stop()

	stream := watchStream{call: c, control: http.NewResponseController(c.w), ending: s.watches.ending}
	if err = s.withTypes(t, stream.follow(answers, s.guard)); err == nil || !stream.begun {
		return err
	}
	stream.write("event: problem\ndata: ", bodyOf(err).text())
	return nil
}

// admitWatch counts a watch or a follower as open, even if it refuses it.
func (s *Server) admitWatch(c *call) error {
	if limit := s.watchLimit(); s.watches.open.Add(1) > limit {
		c.w.Header().Set("Connection", "close")
		return &problem.Error{
			Kind:   problem.Busy,
			Detail: fmt.Sprintf("this node has reached its limit of %d watches", limit),
			Hint:   "watch through another node; see docs/reference/limits.md",
		}
	}
	return nil
}

// watchStream writes the events of one watch or follower.
type watchStream struct {
	*call
	control *http.ResponseController
	ending  context.Context
	held    *reservation // for the answer that is being written, or nil
	begun   bool
}

// follow sends answers until the client is gone, or returns the reason why the node ends the watch.
func (w *watchStream) follow(answers <-chan *watch.Answer, g *guard) error {
	pulse := time.NewTicker(spec.WatchPulse)
	defer pulse.Stop()
	var last watch.Answer // only its Sum
	tokensReplaced, denied := g.checkStream(w.call, client)
	for w.ending.Err() == nil {
		if denied != nil {
			return denied
		}
		select {
		case <-tokensReplaced:
			tokensReplaced, denied = g.checkStream(w.call, client)
		case a := <-answers:
			if a.Err != nil {
				return a.Err
			}
			if w.begun && a.Sum == last.Sum {
				continue
			}
			last.Sum = a.Sum
			if sent, err := w.send(a); !sent || w.r.Method == http.MethodHead {
				return err
			}
		case <-pulse.C:
			if w.begun && !w.write(":", nil) {
				return nil
			}
		case <-w.r.Context().Done():
			return nil
		case <-w.ending.Done():
		}
	}
	return errWatchesEnd
}

// send writes an answer.
func (w *watchStream) send(a *watch.Answer) (sent bool, err error) {
	head, data := "data: ", a.Reply
	if a.Refusal != nil {
		head = "event: refused\ndata: "
		if data, err = marshal(spec.Refusal{Code: a.Refusal.Code, Text: a.Refusal.Text}); err != nil {
			return false, err
		}
	}
	return w.sendData(head, data)
}

// sendData is write, but large data counts against the budget of replies meanwhile.
func (w *watchStream) sendData(head string, data []byte) (sent bool, err error) {
	if len(data) <= unbudgeted {
		return w.write(head, data), nil
	}
	ctx, cancel := context.WithCancel(w.r.Context())
	defer cancel()
	defer context.AfterFunc(w.ending, cancel)()
	if w.held = w.replies.reserve(ctx, int64(len(data)), bodyWait, func() { w.allow(0) }); w.held == nil {
		return false, errWatchBudget
	}
	defer func() { w.held.release(); w.held = nil }()
	return w.write(head, data), nil
}

// write sends one event or comment. It reports false if the client is gone or does not read.
func (w *watchStream) write(head string, data []byte) bool {
	if !w.begun {
		w.begun = true
		h := w.w.Header()
		h.Set("Content-Type", wire.EventStream)
		h.Set("X-Accel-Buffering", "no") // nginx would hold events back
		h.Set("Connection", "close")     // its write deadline is not that of other requests
		h["Cache-Control"] = noStore
	}
	w.allow(watchWriteTimeout)
	defer context.AfterFunc(w.ending, func() { w.allow(watchGrace) })()
	w.w.Write([]byte(head)) // an error shows again below
	for chunk := range slices.Chunk(data, stallBytes) {
		if _, err := w.w.Write(chunk); err != nil {
			return false
		}
		if w.held.progress(); len(chunk) == stallBytes && w.ending.Err() == nil {
			w.allow(watchWriteTimeout)
		}
	}
	_, err := w.w.Write([]byte("\n\n"))
	return err == nil && w.control.Flush() == nil
}

// allow sets the time that is left for writing. It may be called from any goroutine, even after the handler's end.
func (w *watchStream) allow(d time.Duration) {
	if w.conn != nil {
		_ = w.conn.SetWriteDeadline(time.Now().Add(d)) // if it fails, so does the write
	}
}
