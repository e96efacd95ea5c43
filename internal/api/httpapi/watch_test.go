package httpapi_test

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
)

func TestAnEventIsOneLineWhateverItsTextHolds(t *testing.T) {
	w := send(open(t, &httpapitest.Node{}), "GET", "/cluster/events?follow=false", "")
	assert.Equal(t, wire.EventStream, w.Header().Get("Content-Type"))
	assert.Regexp(t, `^id: 00000001-9-0\ndata: \{.*mine.wasm.*\}\n\n$`, w.Body.String())
}

func TestBadRequestsOfWatchers(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	assert.Contains(t, problemIn(t, send(s, "GET", "/cluster/events", "", "Last-Event-ID", "7")).Detail, `"7" is not`)
	for query, kind := range map[string]problem.Kind{
		"limit=0": problem.BadRequest, "limit=x": problem.BadRequest, "type=nope": problem.UnknownType,
	} {
		assert.Equal(t, kind, kindOf(problemIn(t, send(s, "GET", "/cluster/decisions?"+query, ""))), query)
	}
}

type uneventful struct{ *httpapitest.Node }

func (uneventful) Events(context.Context, events.ID) (events.Page, error) { return events.Page{}, nil }

func TestStreamsPulseAreBoundedAndEndWithTheServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := httpapi.New(config.Default().HTTP, uneventful{}, "v1", slog.New(slog.DiscardHandler))
		ended := make(chan *httptest.ResponseRecorder, 256)
		for range cap(ended) {
			go func() { ended <- send(s, http.MethodGet, "/cluster/events", "") }()
		}
		time.Sleep(spec.StreamPulse + time.Second)
		assert.Equal(t, problem.Busy, kindOf(problemIn(t, send(s, http.MethodGet, "/cluster/events", ""))))

		require.NoError(t, s.Shutdown(t.Context()))
		for range cap(ended) {
			text, _ := io.ReadAll((<-ended).Body)
			assert.Equal(t, strings.Repeat(":\n\n", 2), string(text))
		}
	})
}

func TestViewsOfWatchers(t *testing.T) {
	s, doc := open(t, &httpapitest.Node{}), description(t)
	for path, schema := range map[string]string{
		"": "Overview", "/map": "Map", "/load": "Load", "/load?levels=bytes": "Load", "/decisions": "Decisions",
	} {
		var v any
		require.NoError(t, json.Unmarshal(send(s, "GET", "/cluster"+path, "").Body.Bytes(), &v))
		assert.Empty(t, violations(doc, schemaOf(doc, schema), v, schema))
	}
	assert.Contains(t, send(s, "GET", "/cluster/map", "").Body.String(),
		`"nodes":["a","b","c"],"homes":[1,0,2,-1],"moving":[{"shard":1,"to":"b"}],"waiting":[2]`)
}
