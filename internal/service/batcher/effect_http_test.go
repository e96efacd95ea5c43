package batcher

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/remote"
)

// crashingService breaks the connection of the effect "crash" once crash is called, and answers all others.
type crashingService struct {
	server  *httptest.Server
	batcher *Batcher
	crash   func()
	runs    atomic.Int32 // of "crash"
}

// newCrashingService returns a service with one slot, to which the Batcher has an idle connection.
func newCrashingService(t *testing.T) *crashingService {
	alive, crash := context.WithCancel(t.Context())
	s := &crashingService{crash: crash}
	s.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), `"crash"`) {
			s.runs.Add(1)
			<-alive.Done()
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, `{"value":1}`)
	}))
	t.Cleanup(s.server.Close)
	code, err := remote.New(remote.Config{URL: s.server.URL})
	require.NoError(t, err)
	t.Cleanup(func() { code.Close() })
	s.batcher = New(Config{Type: "t", Effects: 1, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(s.batcher.Close)
	s.batcher.Activate(Target{Turns: slowEffects(time.Hour), Effects: code})
	require.NoError(t, s.effect(t, "charge", contract.Attempt{}))
	return s
}

func (s *crashingService) effect(t *testing.T, name string, a contract.Attempt) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	_, err := s.batcher.Effect(contract.WithAttempt(ctx, a), "a", name, nil, "k")
	return err
}

// By then, the effect may have succeeded in another attempt, or have been cancelled.
func TestAttemptIsNotSentAfterItsTimeout(t *testing.T) {
	s := newCrashingService(t)
	require.ErrorContains(t, s.effect(t, "crash", contract.Attempt{Timeout: 50 * time.Millisecond}), "no answer within")
	s.crash()
	require.NoError(t, s.effect(t, "charge", contract.Attempt{})) // waits for the slot
	require.LessOrEqual(t, s.runs.Load(), int32(1))
}

func TestLimitedAttemptIsSentOnce(t *testing.T) {
	s := newCrashingService(t)
	s.crash()
	err := s.effect(t, "crash", contract.Attempt{Limited: true})
	require.Error(t, err)
	require.False(t, errors.As(err, new(contract.NotRunError)))
	require.EqualValues(t, 1, s.runs.Load())
}

func TestStoppedServiceUsesUpNoAttempt(t *testing.T) {
	s := newCrashingService(t)
	s.server.Close()
	require.ErrorAs(t, s.effect(t, "charge", contract.Attempt{Limited: true}), new(contract.NotRunError))
}
