package httpapi_test

import (
	"bufio"
	"bytes"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/watch"
	"github.com/droverhq/drover/sharding"
)

func TestWatchStream(t *testing.T) {
	w := send(open(t, &httpapitest.Node{}), "GET", "/entities/counter/a/watch?command=1", "")
	assert.Equal(t, wire.EventStream, w.Header().Get("Content-Type"))
	events := strings.Split(w.Body.String(), "\n\n")
	require.Len(t, events, 4)
	assert.Equal(t, "data: {\"value\":\"\u009b2J\"}", events[0])
	assert.Equal(t, "event: refused\n"+`data: {"code":"closed","text":"two\nlines"}`, events[1])
	assert.Regexp(t, `^event: problem\ndata: \{"type":"urn:drover:problem:bad-message",.*"status":400,.*\}$`, events[2])
}

func TestBadWatchesAndLists(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	long := strings.Repeat("x", sharding.MaxEntityID+1)
	for path, want := range map[string]problem.Kind{
		"counter/a/watch": problem.BadRequest,
		"counter/a/watch?command=" + url.QueryEscape("{get}"): problem.BadRequest,
		"counter/a/watch?command=%22%FF%22":                   problem.BadRequest,
		"counter/" + long + "/watch?command=1":                problem.BadEntityID,
		"nope/a/watch?command=1":                              problem.UnknownType,
		"nope":                                                problem.UnknownType,
		"counter?limit=0":                                     problem.BadRequest,
		"counter?limit=1001":                                  problem.BadRequest,
		"counter?after=bob":                                   problem.BadRequest,
		"counter?prefix=" + long:                              problem.BadRequest,
	} {
		assert.Equal(t, want, kindOf(problemIn(t, send(s, "GET", "/entities/"+path, ""))), path)
	}
}

// largeAnswers gives each watcher more than the buffers of a connection hold.
type largeAnswers struct {
	*httpapitest.Node
	reply   []byte
	stopped chan struct{}
}

func (n largeAnswers) WatchEntity(sharding.TypeName, string, []byte) (<-chan *watch.Answer, func(), error) {
	answers := make(chan *watch.Answer, 1)
	answers <- &watch.Answer{Reply: n.reply}
	return answers, func() { n.stopped <- struct{}{} }, nil
}

func TestWatchLimitAndStalledWatchers(t *testing.T) {
	const limit = 3
	n := largeAnswers{&httpapitest.Node{}, bytes.Repeat([]byte("1"), 32<<20), make(chan struct{}, limit+1)}
	s := httpapi.New(config.Default().HTTP, n, "test", slog.New(slog.DiscardHandler))
	s.SetLimits(4, 1<<30, 1<<30)
	address, ended := serve(t, s)
	const path = "/entities/counter/a/watch?command=1"
	begin := func() *http.Response {
		r, err := http.Get("http://" + address + path)
		require.NoError(t, err)
		t.Cleanup(func() { r.Body.Close() })
		head, err := bufio.NewReader(r.Body).Peek(7)
		require.NoError(t, err)
		require.Equal(t, "data: 1", string(head))
		return r
	}
	first := begin()
	for range limit - 1 {
		begin()
	}
	assert.Equal(t, problem.Busy, kindOf(problemIn(t, send(s, "GET", path, ""))))

	first.Body.Close()
	<-n.stopped

	require.NoError(t, s.Shutdown(t.Context()), "the others read nothing")
	require.NoError(t, <-ended)
	assert.Len(t, n.stopped, limit-1)
	_, _, replies := s.Usage()
	assert.Zero(t, replies)
}
