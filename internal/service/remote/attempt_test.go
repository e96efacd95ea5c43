package remote

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

func clientOf(t *testing.T, handler http.HandlerFunc) *Client {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	c, err := New(Config{URL: server.URL})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// Middleware and proxies answer 503 after they have started the handler.
func TestOnlyALibrarys503UsesUpNoAttempt(t *testing.T) {
	for text, want := range map[string]bool{
		"the service is stopping, and starts no more effects": true,
		"too many connections":                                true,
		"upstream connect error or disconnect":                false,
		"":                                                    false,
	} {
		c := clientOf(t, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, text, http.StatusServiceUnavailable)
		})
		_, err := c.Call(t.Context(), []byte(`{"v":1,"op":"effect","type":"t"}`))
		require.Error(t, err)
		assert.Equal(t, want, errors.As(err, new(contract.NotRunError)), text)
	}
}

func TestUnreadRequestUsesUpNoAttempt(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	go func() {
		for nc, err := listener.Accept(); err == nil; nc, err = listener.Accept() {
			nc.Read(make([]byte, 1))
			nc.Close()
		}
	}()
	c, err := New(Config{URL: "http://" + listener.Addr().String()})
	require.NoError(t, err)
	require.Eventually(t, func() bool { // a reset that comes late does count
		_, err := c.Call(t.Context(), []byte("{}"))
		return errors.As(err, new(contract.NotRunError))
	}, 10*time.Second, time.Millisecond)
}

func TestAttemptIsNotResentAfterALateBreak(t *testing.T) {
	var calls atomic.Int32
	c := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if calls.Add(1) == 2 {
			<-time.After(staleWithin) // the handler's work
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, "{}")
	})
	_, err := c.Call(t.Context(), []byte("{}"))
	require.NoError(t, err)
	_, err = c.Call(contract.WithAttempt(t.Context(), contract.Attempt{Deadline: time.Now().Add(time.Hour)}), nil)
	require.Error(t, err)
	assert.EqualValues(t, 2, calls.Load())
}

func TestUnknownEffectDoesNotBlameTheURL(t *testing.T) {
	for text, code := range map[string]int{
		`unknown effect 'a'`:                                   http.StatusNotFound,
		`Error: unknown effect "a": the service has b`:         http.StatusInternalServerError,
		`the kind cart has no effect "a": add durable.Outside`: http.StatusInternalServerError,
	} {
		assert.Contains(t, (&StatusError{Code: code, Reason: text}).Error(), "drover entity skip")
	}
	assert.NotContains(t, (&StatusError{Code: http.StatusNotFound}).Error(), "drover entity skip")
}

func TestReasonHeaderOverridesTheText(t *testing.T) {
	for _, c := range []struct {
		header, text string
		status       int
		notRun       bool
	}{
		{"stopping", "reworded", 503, true},
		{"overloaded", "reworded", 503, true},
		{"unknown-effect", "reworded", 500, true},
		{"stopping", "reworded", 500, false},
		{"of-a-later-release", "too many connections", 503, false},
	} {
		client := clientOf(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Drover-Reason", c.header)
			http.Error(w, c.text, c.status)
		})
		_, err := client.Call(t.Context(), []byte(`{"v":1,"op":"effect","type":"t"}`))
		require.Error(t, err)
		assert.Equal(t, c.notRun, errors.As(err, new(contract.NotRunError)), c)
	}
}
