package logging

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// gatedWriter blocks until open is closed, and then fails with err, if that is set.
type gatedWriter struct {
	bytes.Buffer
	open chan struct{}
	err  error
}

func (w *gatedWriter) Write(p []byte) (int, error) {
	<-w.open
	if w.err != nil {
		return 0, w.err
	}
	return w.Buffer.Write(p)
}

func TestQueueDropsAndCountsWhileItsDestinationIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &gatedWriter{open: make(chan struct{})}
		q := NewQueue(slog.NewTextHandler(w, nil))
		log := slog.New(q).With("node", "a")
		const lines = 20_000
		for i := range lines {
			log.Info("line", "n", i)
		}
		dropped := int(q.Dropped())
		require.Positive(t, dropped)
		require.Less(t, dropped, lines/2)
		require.False(t, q.Flush(time.Second))

		close(w.open)
		require.True(t, q.Flush(time.Second))
		written := strings.Split(strings.TrimSpace(w.String()), "\n")
		require.Len(t, written, lines-dropped+1)
		for i, line := range written[:lines-dropped] {
			require.True(t, strings.HasSuffix(line, fmt.Sprint("node=a n=", i)), line)
		}
		assert.True(t, strings.HasSuffix(written[lines-dropped], fmt.Sprint("lines=", dropped)))

		w.err = io.ErrClosedPipe
		log.Info("lost")
		require.True(t, q.Flush(time.Second))
		assert.EqualValues(t, dropped+1, q.Dropped())
	})
}

// A queued line looks as if it had been written at once, although the caller changes its values afterwards.
func TestQueueWritesValuesAsTheyWere(t *testing.T) {
	options := &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}
	for name, handler := range map[string]func(io.Writer) slog.Handler{
		"text": func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, options) },
		"json": func(w io.Writer) slog.Handler { return slog.NewJSONHandler(w, options) },
	} {
		t.Run(name, func(t *testing.T) {
			type point struct{ X, Y int }
			list, table, at, raw := []string{"a", "b c"}, map[string]int{"k": 1}, &point{1, 2}, []byte("raw")
			emit := func(h slog.Handler) {
				slog.New(h).WithGroup("g").Warn("m", "list", list, "plain", point{3, 4}, "at", at, "raw", raw,
					"error", errors.New("no"), "nil", nil, "ip", net.IPv4(10, 0, 0, 1), "none", (*netip.Addr)(nil),
					slog.Group("inner", "table", table), "took", time.Second)
			}
			var want bytes.Buffer
			emit(handler(&want))
			w := &gatedWriter{open: make(chan struct{})}
			q := NewQueue(handler(w))
			slog.New(q).Info("first")
			emit(q)
			list[0], table["k"], at.X, raw[0] = "changed", 2, 9, 'x'
			close(w.open)
			require.True(t, q.Flush(time.Minute))
			_, got, _ := strings.Cut(w.String(), "\n")
			assert.Equal(t, want.String(), got)
		})
	}
}
