package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/watch"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// LogReader reads the logs of entities. Its methods are those of watch.Hub.
type LogReader interface {
	ReadLog(ctx context.Context, t sharding.TypeName, id string, q keeper.LogQuery) (keeper.LogPage, error)
	FollowLog(t sharding.TypeName, id string, from watch.Start) (watch.Follower, error)
}

const defaultLogLimit = 100

var entityLogRoutes = []route{{
	method:  http.MethodGet,
	pattern: "/entities/{type}/{id}/log",
	access:  client,
	summary: "Read a page of a durable entity's log, or follow the log as server-sent events",
	query: []param{
		{Name: "after", Doc: "only entries after this position or cursor, or end; by default from the oldest"},
		{Name: "before", Doc: "only entries before this position, or end; the page then has the last of them"},
		{Name: "limit", Doc: "the most entries of the page: 1 to 1000, default 100"},
		{Name: "follow", Doc: "stream all entries, including future ones; it needs no value"},
		{Name: "cursors", Doc: "list each entry's cursor, or with follow make it the event ID; it needs no value"},
		{Name: "edits", Doc: "with follow, report an operator's changes as events edited; it needs no value"},
		{Name: "key", Doc: "instead of after: the entries since the command with this Idempotency-Key ran"},
		{Name: "command_id", Doc: "like key, for a command with this " + commandHeader},
	},
	headers: []param{
		{Name: spec.LastEventHeader, Doc: "with follow, resume after this position or cursor"},
		{Name: wire.LogCursorHeader, Doc: "a cursor that replaces after"},
	},
	status:    200,
	reply:     spec.LogView{},
	ownTime:   true,
	canStream: true,
	problems: []problem.Kind{
		problem.BadEntityID, problem.UnknownType, problem.NotDurable, problem.Conflict, problem.EntityError,
		problem.LogReplaced, problem.Unavailable, problem.Busy,
	},
	handle: (*Server).entityLog,
}}

func (s *Server) entityLog(c *call) error {
	t, id := sharding.TypeName(c.params[0]), c.params[1]
	if err := sharding.CheckEntityID(id); err != nil {
		return err
	}
	from, follow, err := logQuery(c)
	if err != nil {
		return err
	}
	if follow {
		return s.followLog(c, t, id, from)
	}
	withCursors, err := switchOf(c, "cursors")
	if err != nil {
		return err
	}
	page, err := s.node.ReadLog(c.r.Context(), t, id, from.Query)
	if err != nil {
		return s.withTypes(t, err)
	}
	body := contract.AppendEntries([]byte(`{"entries":`), page.Entries)
	body = fmt.Appendf(body, `,"first":%d,"last":%d,"cursor":"%s"`, page.First, page.Last, page.End())
	if page.Edited != 0 {
		body = fmt.Appendf(body, `,"edited":%d`, page.Edited)
	}
	if withCursors {
		body = append(body, `,"cursors":[`...)
		for i, e := range page.Entries {
			if i > 0 {
				body = append(body, ',')
			}
			body = fmt.Appendf(body, `"%s"`, keeper.LogCursor{Position: e.Position, Mark: page.MarkOf(i)})
		}
		body = append(body, ']')
	}
	return c.relay("application/json", append(body, '}'))
}

func badLogQuery(detail, hint string) error {
	return &problem.Error{Kind: problem.BadRequest, Detail: detail, Hint: hint}
}

// switchOf reads a parameter that needs no value.
func switchOf(c *call, name string) (bool, error) {
	if !c.query.Has(name) {
		return false, nil
	}
	on, err := strconv.ParseBool(cmp.Or(c.query.Get(name), "true"))
	if err != nil {
		return false, badLogQuery("parameter "+name+" is "+quote(c.query.Get(name)),
			"write ?"+name+", or give it the value true or false")
	}
	return on, nil
}

func logQuery(c *call) (from watch.Start, follow bool, err error) {
	has, q := c.query.Has, &from.Query
	if follow, err = switchOf(c, "follow"); err != nil {
		return from, false, err
	}
	var command protocol.Command
	switch resumed := c.r.Header.Get(spec.LastEventHeader); {
	case follow && (has("before") || has("limit")):
		err = badLogQuery("follow cannot be combined with before or limit",
			"read a page first, then follow after its last position")
	case has("after") && (has("key") || has("command_id")), has("key") && has("command_id"):
		err = badLogQuery("the request has more than one of after, key and command_id", "send one of them")
	case follow && resumed != "":
		q.After, q.Mark, err = cursorOf("header "+spec.LastEventHeader, resumed)
	case c.r.Header.Get(wire.LogCursorHeader) != "":
		q.After, q.Mark, err = cursorOf("header "+wire.LogCursorHeader, c.r.Header.Get(wire.LogCursorHeader))
	case has("after"):
		q.After, q.Mark, err = cursorOf("parameter after", c.query.Get("after"))
	case has("key"):
		command, err = commandOfKey("parameter key", c.query.Get("key"))
	case has("command_id"):
		command, err = commandOfID("parameter command_id", c.query.Get("command_id"))
	default:
		from.Oldest = true
	}
	if q.Client, q.Seq = command.Client, command.Seq; err != nil || follow {
		return from, follow, err
	}
	if q.Backward = has("before"); q.Backward {
		if q.Before, err = positionOf("parameter before", c.query.Get("before")); err != nil {
			return from, false, err
		}
		q.Before = max(q.Before, 1)
	}
	if q.Limit = defaultLogLimit; has("limit") {
		text := c.query.Get("limit")
		if q.Limit, err = strconv.Atoi(text); err != nil || q.Limit < 1 || q.Limit > keeper.MaxPageEntries {
			err = badLogQuery(fmt.Sprintf("parameter limit is %s: want 1 to %d", quote(text), keeper.MaxPageEntries),
				"for more entries, pass the position of the last one as after")
		}
	}
	return from, false, err
}

func cursorOf(what, text string) (uint64, keeper.LogMark, error) {
	if text == "end" {
		return keeper.LogEnd, 0, nil
	}
	cursor, ok := keeper.ParseLogCursor(text)
	if !ok {
		return 0, 0, badLogQuery(what+" is "+quote(text)+": want a position, a cursor, or end",
			"positions are whole numbers, and the first entry comes after 0; pass a cursor on unchanged")
	}
	return cursor.Position, cursor.Mark, nil
}

func positionOf(what, text string) (uint64, error) {
	if text == "end" {
		return keeper.LogEnd, nil
	}
	position, err := strconv.ParseUint(text, 10, 53)
	if err != nil {
		return 0, badLogQuery(what+" is "+quote(text)+": want a position, or end",
			"positions are whole numbers, and the first entry comes after 0")
	}
	return position, nil
}

func (s *Server) followLog(c *call, t sharding.TypeName, id string, from watch.Start) error {
	cursorIDs, err := switchOf(c, "cursors")
	if err != nil {
		return err
	}
	edits, err := switchOf(c, "edits")
	if err != nil {
		return err
	}
	defer s.watches.open.Add(-1)
	if err := s.admitWatch(c); err != nil {
		return err
	}
	follower, err := s.node.FollowLog(t, id, from)
	if err != nil {
		return s.withTypes(t, err)
	}
	defer follower.Close()
	stream := watchStream{call: c, control: http.NewResponseController(c.w), ending: s.watches.ending}
	if err = s.withTypes(t, stream.followLog(follower, cursorIDs, edits, s.guard)); err == nil || !stream.begun {
		return err
	}
	stream.write("event: problem\ndata: ", bodyOf(err).text())
	return nil
}

// followLog sends entries until the client is gone, or returns the reason why the node ends the stream.
func (w *watchStream) followLog(follower watch.Follower, cursorIDs, edits bool, g *guard) error {
	ctx, cancel := context.WithCancel(w.r.Context())
	defer cancel()
	defer context.AfterFunc(w.ending, cancel)()
	pulse := time.NewTicker(spec.WatchPulse)
	defer pulse.Stop()
	tokensReplaced, denied := g.checkStream(w.call, client)
	var edited int64
	for denied == nil && ctx.Err() == nil {
		b, err := follower.Next(ctx)
		if err != nil {
			return err
		}
		events := logEvents(b, !w.begun, cursorIDs)
		if edits && b.Edited > edited {
			edited = b.Edited
			events = fmt.Appendf(events, "event: edited\ndata: {\"at\":%d}\n\n", edited)
		}
		if len(events) > 0 {
			// write adds the blank line after the last event.
			if sent, err := w.sendData("", events[:len(events)-2]); !sent || w.r.Method == http.MethodHead {
				return err
			}
		}
		select {
		case <-b.More:
		case <-tokensReplaced:
			tokensReplaced, denied = g.checkStream(w.call, client)
		case <-pulse.C:
			if !w.write(":", nil) {
				return nil
			}
		case <-ctx.Done():
		}
	}
	if denied == nil && w.ending.Err() != nil {
		return errWatchesEnd
	}
	return denied
}

// logEvents returns the server-sent events of a batch. A stream without entries begins with a bare ID, so that a
// browser resumes from there even if it has asked for the end of the log.
func logEvents(b watch.Batch, first, cursorIDs bool) (events []byte) {
	switch {
	case b.Trimmed:
		events = appendEventID(nil, b.Cursor(0), cursorIDs)
		events = fmt.Appendf(events, "\nevent: trimmed\ndata: {\"first\":%d}\n\n", b.After+1)
	case first && len(b.Entries) == 0:
		return append(appendEventID(nil, b.Cursor(0), cursorIDs), "\n\n"...)
	}
	for i, e := range b.Entries {
		events = appendEventID(events, b.Cursor(i+1), cursorIDs)
		events = append(contract.AppendEntry(append(events, "\ndata: "...), e), "\n\n"...)
	}
	return events
}

// appendEventID puts the cursor into a field of its own, unless the client has asked for it as the ID. Clients
// may read an ID as a position.
func appendEventID(events []byte, c keeper.LogCursor, cursorIDs bool) []byte {
	if cursorIDs {
		return append(append(events, "id: "...), c.String()...)
	}
	if c.Mark != 0 {
		events = append(append(append(events, "cursor: "...), c.String()...), '\n')
	}
	return strconv.AppendUint(append(events, "id: "...), c.Position, 10)
}
