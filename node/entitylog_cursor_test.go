//go:build unix

package node

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	goclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// After a restore, the log grows past its readers. Those with a cursor are told, and a position works as before.
func TestLogCursorsThroughARestore(t *testing.T) {
	var ctx context.Context
	var m *member
	var c *goclient.Client
	start := func(t *testing.T) (p *pantry) {
		p, m = newLogPantry(t, "")
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(t.Context(), patience)
		t.Cleanup(cancel)
		connected, err := goclient.New(goclient.Config{
			Addresses: []string{m.api(t).Address()}, HTTPClient: bubble.Client(t),
		})
		require.NoError(t, err)
		t.Cleanup(func() { connected.Close() })
		c = connected
		return p
	}
	grow := func(t *testing.T, n int) {
		_, err := editLog.Ask(ctx, m.Node, editedLog, logEdit{Append: n})
		require.NoError(t, err)
	}
	next := func(cursor string) (e goclient.CursorEntry, err error) {
		for e, err = range c.FollowFrom(ctx, "jar", "x", cursor) {
			break
		}
		return e, err
	}
	eventSource := func(t *testing.T, query, lastID string) (status int, id string) {
		r, err := http.NewRequestWithContext(ctx, "GET", m.api(t).Address()+"/entities/jar/x/log?follow"+query, nil)
		require.NoError(t, err)
		r.Header.Set(spec.LastEventHeader, lastID)
		response, err := bubble.Client(t).Do(r)
		require.NoError(t, err)
		defer response.Body.Close()
		e, _ := wire.NewEventReader(response.Body, 1<<20, func() {}).Next()
		return response.StatusCode, e.ID
	}

	var file []byte
	var kept, undone goclient.CursorEntry
	require.True(t, bubble.Run(t, "before", func(t *testing.T) {
		var err error
		p := start(t)
		grow(t, 1)
		p.entryRows(t, &file)
		grow(t, 1)
		kept, err = next("")
		require.NoError(t, err)
		undone, err = next(kept.Cursor)
		require.NoError(t, err)
		page, err := c.ReadLog(ctx, "jar", "x", goclient.LogQuery{})
		require.NoError(t, err)
		require.Equal(t, undone.Cursor, page.Cursor)
		_, id := eventSource(t, "&cursors", kept.Cursor)
		require.Equal(t, undone.Cursor, id)
	}))
	bubble.Run(t, "after", func(t *testing.T) {
		require.NoError(t, start(t).restore(file))
		grow(t, 3)
		_, err := next(undone.Cursor)
		require.ErrorIs(t, err, goclient.ErrLogReplaced)
		_, err = c.ReadLog(ctx, "jar", "x", goclient.LogQuery{Cursor: undone.Cursor})
		require.ErrorIs(t, err, goclient.ErrLogReplaced)
		status, _ := eventSource(t, "&cursors", undone.Cursor)
		require.Equal(t, http.StatusConflict, status)
		e, err := next(kept.Cursor)
		require.NoError(t, err)
		require.EqualValues(t, 2, e.Position)
		_, id := eventSource(t, "", "2")
		require.Equal(t, "3", id)
	})
}
