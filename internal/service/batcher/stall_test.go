package batcher

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/service/contract"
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

func TestServiceThatAnswersNoTurnIsAFault(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); contract.HasOp(body, contract.OpDescribe) {
			io.WriteString(w, `{"v":1,"name":"t","version":1}`)
		} else {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	code, err := remote.New(remote.Config{URL: server.URL})
	require.NoError(t, err)
	defer code.Close()
	b := New(Config{Type: "t", Logger: slog.New(slog.DiscardHandler)})
	defer b.Close()
	b.Activate(Target{Turns: code})
	_, err = b.Describe(t.Context())
	require.NoError(t, err)

	for _, id := range []string{"a", "b", "c"} {
		require.NoError(t, b.Fault())
		_, err := b.Turns(t.Context(), &contract.Entity{ID: id, Turns: []contract.Turn{{Command: "add"}}})
		require.Error(t, err)
		require.NotZero(t, b.Answered(), "a service that counts as starting gets no shards")
	}
	require.ErrorContains(t, b.Fault(), "answers no command")
}
