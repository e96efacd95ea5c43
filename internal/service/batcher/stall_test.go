package batcher

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/remote"
)

func TestStallNeedsThreeEntitiesAndExpiresLaterEachTime(t *testing.T) {
	var s stall
	now := time.Now()
	fail := func(ids ...string) {
		var call []*request
		for _, id := range ids {
			call = append(call, &request{entity: contract.Entity{ID: id}})
		}
		s.record(now, call, io.EOF)
	}
	for _, hold := range []time.Duration{minStallHold, 2 * minStallHold} {
		fail("a", "b", "c")
		fail("a")
		fail("c", "a")
		fail("b")
		require.NoError(t, s.fault(now))
		fail("c")
		require.ErrorIs(t, s.fault(now.Add(hold)), io.EOF)
		now = now.Add(hold + time.Second)
		require.NoError(t, s.fault(now))
	}
}

// stalledService returns a batcher whose service describes itself, and turns every other call away.
func stalledService(t *testing.T) *Batcher {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); contract.HasOp(body, contract.OpDescribe) {
			io.WriteString(w, `{"v":1,"name":"t","version":1}`)
		} else {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(server.Close)
	code, err := remote.New(remote.Config{URL: server.URL})
	require.NoError(t, err)
	t.Cleanup(func() { code.Close() })
	b := New(Config{Type: "t", Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { b.Close() })
	b.Activate(Target{Turns: code})
	_, err = b.Describe(t.Context())
	require.NoError(t, err)
	return b
}

func TestServiceThatAnswersNoTurnIsAFault(t *testing.T) {
	b := stalledService(t)
	for _, id := range []string{"a", "b", "c"} {
		require.NoError(t, b.Fault())
		_, err := b.Turns(t.Context(), &contract.Entity{ID: id, Turns: []contract.Turn{{Command: "add"}}})
		require.Error(t, err)
		require.NotZero(t, b.Answered(), "a service that counts as starting gets no shards")
	}
	require.ErrorContains(t, b.Fault(), "answers no command")
}

// An answer on one node is the evidence against the others. If all share a stall, none must offer any.
func TestDescriptionsDuringAStallAreNoAnswer(t *testing.T) {
	b := stalledService(t)
	rel := b.active.Load()
	fail := func(id string, began time.Time) {
		require.NoError(t, rel.describe(t.Context(), time.Minute)) // as diagnose does
		rel.noteFailure([]*request{{entity: contract.Entity{ID: id}}},
			&callError{cause: io.EOF, blame: blameSlow, began: began})
	}
	began := time.Now()
	for _, id := range []string{"a", "b", "c"} {
		fail(id, began)
	}
	require.Error(t, b.Fault())
	assert.Equal(t, began, b.Answered())

	rel.mu.Lock()
	rel.stall.until = time.Time{}
	rel.mu.Unlock()
	require.NoError(t, b.Fault(), "the report has expired")
	assert.Equal(t, began, b.Answered())
	fail("a", time.Now())
	assert.Equal(t, began, b.Answered())

	rel.answered(nil, 1, 0)
	assert.True(t, b.Answered().After(began))
}
