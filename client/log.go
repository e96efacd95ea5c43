package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/sharding"
)

// LogEnd stands for the present end of a log.
const LogEnd uint64 = math.MaxUint64

// ErrLogReplaced says that a cursor belongs to another history of the log, as after a restore from a backup. Discard
// what you have read of the log, and read it again from the start.
var ErrLogReplaced = errors.New("the log has been replaced")

// Entry is an entry of a durable entity's log.
type Entry struct {
	Position uint64          `json:"position"`
	Value    json.RawMessage `json:"value"`
}

// CursorEntry is an entry with the cursor that continues after it.
type CursorEntry struct {
	Entry
	Cursor string `json:"cursor"`
}

// LogQuery selects a page of a log.
type LogQuery struct {
	// After leaves out the entries up to this position.
	After uint64
	// Cursor, if set, replaces After. It is that of a page or an entry, and may fail with [ErrLogReplaced].
	Cursor string
	// Before, unless it is 0, selects the last entries before this position, which may be LogEnd.
	Before uint64
	// Limit is the most entries of the page, up to 1 000. The default is 100.
	Limit int
}

// LogPage has consecutive entries in ascending order.
type LogPage struct {
	Entries []Entry `json:"entries"`
	First   uint64  `json:"first"` // the oldest position that is kept; Last+1 if none is
	Last    uint64  `json:"last"`  // the latest position that was used
	// Cursor continues after the page.
	Cursor string `json:"cursor,omitempty"`
	// Edited is when an operator last changed the entity, in ms since 1970, or 0.
	Edited int64 `json:"edited,omitempty"`
}

// TrimmedError says that entries were trimmed before a follower got them.
type TrimmedError struct {
	First uint64 `json:"first"` // the oldest position that is kept
}

func (e *TrimmedError) Error() string {
	return fmt.Sprintf("the entries before position %d have been trimmed", e.First)
}

func positionText(position uint64) string {
	if position == LogEnd {
		return "end"
	}
	return strconv.FormatUint(position, 10)
}

// checkCursor refuses what cannot be sent as a header. The node checks the rest.
func checkCursor(cursor string) error {
	if strings.ContainsFunc(cursor, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("%q is not the cursor of a log's page or entry", cursor)
	}
	return nil
}

// ReadLog returns a page of an entity's log.
func (c *Client) ReadLog(ctx context.Context, t sharding.TypeName, id string, q LogQuery) (*LogPage, error) {
	if err := cmp.Or(sharding.CheckEntityID(id), checkCursor(q.Cursor)); err != nil {
		return nil, err
	}
	query := url.Values{}
	after, cursor := wire.SplitCursor(q.Cursor)
	if q.Cursor != "" {
		query.Set("after", after)
	} else if q.After != 0 {
		query.Set("after", positionText(q.After))
	}
	if q.Before != 0 {
		query.Set("before", positionText(q.Before))
	}
	if q.Limit != 0 {
		query.Set("limit", strconv.Itoa(q.Limit))
	}
	r := request{target: entityPath(t, id) + "/log?" + query.Encode(), logCursor: cursor}
	return getPage(ctx, c, t, id, r, func(body []byte) *LogPage {
		var p LogPage
		if json.Unmarshal(body, &p) != nil || p.Entries == nil {
			return nil
		}
		return &p
	})
}

// Follow yields every committed entry after a position, which may be LogEnd, once and in order, including future ones.
//
// If entries that it has not had are gone, Follow yields a *[TrimmedError] and goes on. Any other error is the last
// element, as in [Client.Watch]. Once a node has accepted it, Follow reconnects for as long as it takes. It ends
// with [ErrLogReplaced] if the log's history is replaced meanwhile.
func (c *Client) Follow(ctx context.Context, t sharding.TypeName, id string, after uint64) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for e, err := range c.FollowFrom(ctx, t, id, positionText(after)) {
			if !yield(e.Entry, err) {
				return
			}
		}
	}
}

// FollowFrom is Follow after the cursor of an entry or a page, or from the start if that is empty. Store a cursor to
// continue later: unlike a position, it fails with [ErrLogReplaced] if the log was replaced since.
func (c *Client) FollowFrom(
	ctx context.Context, t sharding.TypeName, id, cursor string,
) iter.Seq2[CursorEntry, error] {
	return c.FollowWithEdits(ctx, t, id, cursor, nil)
}

// FollowWithEdits is FollowFrom, and also calls edited when an operator changes the entity by a put, an import, a
// revert or a deletion, which append nothing. At the start, it reports the latest earlier edit.
func (c *Client) FollowWithEdits(
	ctx context.Context, t sharding.TypeName, id, cursor string, edited func(at time.Time),
) iter.Seq2[CursorEntry, error] {
	if err := checkCursor(cursor); err != nil {
		return func(yield func(CursorEntry, error) bool) { yield(CursorEntry{}, err) }
	}
	return c.follow(ctx, t, id, startAfter(cmp.Or(cursor, "0")), defaultTimeout, edited)
}

// logStart is where a connection of a follower begins.
type logStart struct{ parameter, cursor string }

func startAfter(cursor string) logStart {
	position, header := wire.SplitCursor(cursor)
	return logStart{"after=" + url.QueryEscape(position), header}
}

// CallAndWait is Call, and then returns the first entry since the command ran that until accepts. reply is set before
// until is called. Without a deadline of ctx, both together have 30 seconds.
//
// To retry it safely, give ctx a key with durable.WithKey: a call with the same key runs nothing again, and finds the
// same entry. A wait that ends without an entry returns the context's error, or a *[TrimmedError].
func (c *Client) CallAndWait(
	ctx context.Context, t sharding.TypeName, id string, message, reply any, until func(Entry) bool,
) (Entry, error) {
	deadline := deadlineOf(ctx)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	client, seq := sharding.CommandOf(ctx)
	if client.IsZero() && seq == 0 {
		client, seq = sharding.NewIncarnation(), 1
		ctx = sharding.WithCommand(ctx, client, seq)
	}
	if err := c.Call(ctx, t, id, message, reply); err != nil {
		return Entry{}, err
	}
	// The entity's record of the key says where its log ended before the command, so a retry misses no entry.
	var entry CursorEntry
	var err error
	start := logStart{parameter: fmt.Sprintf("command_id=%s-%d", client, seq)}
	for entry, err = range c.follow(ctx, t, id, start, math.MaxInt64, nil) {
		if err != nil || until(entry.Entry) {
			break
		}
	}
	if errors.Is(err, sharding.ErrUnavailable) { // which would say that the command has not run
		err = fmt.Errorf("%w: %s", sharding.ErrGone, err.Error())
	}
	if err != nil {
		return Entry{}, fmt.Errorf("the command has run, but no entry has matched: %w", err)
	}
	return entry.Entry, nil
}

func (c *Client) follow(
	ctx context.Context, t sharding.TypeName, id string, start logStart, patience time.Duration,
	edited func(time.Time),
) iter.Seq2[CursorEntry, error] {
	return func(yield func(CursorEntry, error) bool) {
		f := follower{reconnector{client: c, giveUp: time.Now().Add(patience)}, yield, start, edited, 0}
		target := entityPath(t, id) + "/log?follow&"
		if edited != nil {
			target += "edits&"
		}
		err := f.run(ctx, t, id, func(n *node) *failure {
			return f.stream(ctx, n, target+f.from.parameter)
		})
		if err != nil {
			yield(CursorEntry{}, err)
		}
	}
}

// follower is one iteration of Follow.
type follower struct {
	reconnector
	yield func(CursorEntry, error) bool
	from  logStart // of the next connection

	edited   func(time.Time) // may be nil
	lastEdit int64
}

// stream yields the entries of one connection. It returns nil if the consumer has stopped.
func (w *follower) stream(ctx context.Context, n *node, target string) *failure {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(firstAnswer, cancel)
	defer silence.Stop()
	r, f := n.openEvents(ctx, target, w.from.cursor)
	if f != nil {
		return f
	}
	defer r.close()
	var garbled *failure
	f = scanEvents(r, func() { silence.Reset(watchSilence) }, func(e wire.Event) bool {
		var entry CursorEntry
		var trimmed TrimmedError
		switch {
		case e.Name == "edited":
			silence.Stop()
			w.reportEdit(e.Data)
			return true
		case e.ID == "":
			return true
		case e.Name == "" && e.Data != "" && json.Unmarshal([]byte(e.Data), &entry) != nil,
			e.Name == "trimmed" && json.Unmarshal([]byte(e.Data), &trimmed) != nil:
			garbled = n.foreignFailure(http.StatusOK)
			return false
		}
		entry.Cursor = cmp.Or(e.Cursor, e.ID)
		w.from, w.giveUp, w.retries = startAfter(entry.Cursor), time.Time{}, 0
		silence.Stop() // the consumer may take its time
		if trimmed.First != 0 {
			return w.yield(CursorEntry{}, &trimmed)
		}
		return entry.Position == 0 || w.yield(entry, nil)
	})
	if garbled != nil {
		return garbled
	}
	return f
}

// reportEdit skips the event that each new connection repeats.
func (w *follower) reportEdit(data string) {
	var edit struct {
		At int64 `json:"at"`
	}
	if json.Unmarshal([]byte(data), &edit) == nil && edit.At != w.lastEdit && w.edited != nil {
		w.lastEdit = edit.At
		w.edited(time.UnixMilli(edit.At))
	}
}

// firstAnswer is how long a node may take to accept a follower. Its own read of the log takes at most 10 seconds.
const firstAnswer = 12 * time.Second
