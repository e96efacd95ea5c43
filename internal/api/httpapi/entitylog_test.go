package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
)

func TestLogPages(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	for query, want := range map[string]string{
		"": "34", "after=4": "56", "after=3&limit=1": "4", "after=end": "", "follow=false": "34",
		"before=end": "56", "before=6&limit=1": "5", "after=4&before=6": "5", "before=0": "",
	} {
		var page spec.LogView
		w := send(s, "GET", "/entities/counter/a/log?"+query, "")
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &page), query)
		require.NotNil(t, page.Entries, query)
		got := ""
		for _, e := range page.Entries {
			got += fmt.Sprint(e.Position)
		}
		assert.Equal(t, want, got, query)
		assert.Equal(t, [2]uint64{3, 6}, [2]uint64{page.First, page.Last}, query)
	}
}

func TestBadLogQueries(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	for _, query := range []string{
		"after=", "after=-1", "after=1.5", "after=9007199254740992", "before=start", "limit=0", "limit=1001",
		"follow=maybe", "follow&limit=1", "follow&before=end", "after=1&key=k", "key=k&command_id=c", "key=",
		"command_id=c",
	} {
		w := send(s, "GET", "/entities/counter/a/log?"+query, "")
		assert.Equal(t, problem.BadRequest, kindOf(problemIn(t, w)), query)
	}
	w := send(s, "GET", "/entities/counter/a/log?follow", "", spec.LastEventHeader, "x")
	assert.Equal(t, problem.BadRequest, kindOf(problemIn(t, w)))
	for _, query := range []string{"", "follow"} {
		assert.Equal(t, problem.UnknownType, kindOf(problemIn(t, send(s, "GET", "/entities/nope/a/log?"+query, ""))))
	}
}

// A browser reconnects with the same URL, so Last-Event-ID overrides the parameters. The last event has no ID.
func TestLogStream(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	entry := func(n int) string {
		return fmt.Sprintf("id: %d\ndata: {\"position\":%[1]d,\"value\":\"\u009b%[1]dJ\"}\n\n", n)
	}
	for _, tc := range []struct{ query, lastID, want string }{
		{"", "", entry(3) + entry(4)},
		{"&after=1", "", "id: 2\nevent: trimmed\ndata: {\"first\":3}\n\n" + entry(3) + entry(4)},
		{"&after=end", "", "id: 6\n\n"},
		{"&after=end", "4", entry(5) + entry(6)},
		{"&key=k", "5", entry(6)},
	} {
		w := send(s, "GET", "/entities/counter/a/log?follow"+tc.query, "", spec.LastEventHeader, tc.lastID)
		assert.Equal(t, wire.EventStream, w.Header().Get("Content-Type"))
		events, last, _ := strings.Cut(w.Body.String(), "event: problem\n")
		assert.Equal(t, tc.want, events, "%+v", tc)
		assert.Regexp(t, `^data: \{.*"status":503,.*\}\n\n$`, last)
	}
}

func TestLogStreamEndsQuietlyWhenTheClientLeaves(t *testing.T) {
	var log strings.Builder
	node := &httpapitest.Node{}
	s := httpapi.New(config.Default().HTTP, node, "v1", slog.New(slog.NewTextHandler(&log, nil)))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "http://127.0.0.1/entities/counter/a/log?follow", nil))
	assert.Empty(t, w.Body.String())
	assert.Empty(t, log.String())
}
