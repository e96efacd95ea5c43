package audit

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/logging"
)

var sample = Record{Time: time.Unix(1e9, 0).UTC(), Action: "entity.purge", Target: "/a?b=1", Outcome: OK}

func quietLog(to io.Writer) *logging.Queue {
	return logging.NewQueue(slog.NewTextHandler(to, &slog.HandlerOptions{Level: slog.LevelError}))
}

func TestUnwritableFileFallsBackToTheLog(t *testing.T) {
	var text bytes.Buffer
	path, log := filepath.Join(t.TempDir(), "missing", "audit"), quietLog(&text)
	l := NewLog("a", path, log)
	l.Write(sample)
	require.True(t, l.queue.Flush(time.Minute) && log.Flush(time.Minute))
	got, _ := Parse(text.String())
	assert.Equal(t, sample, got)

	require.NoError(t, os.Mkdir(filepath.Dir(path), 0o700))
	l.Write(sample)
	require.True(t, l.queue.Flush(time.Minute))
	line, err := os.ReadFile(path)
	require.NoError(t, err)
	got, _ = Parse(string(line))
	assert.Equal(t, sample, got)
	assert.EqualValues(t, 1, l.Dropped())
}

// A blocked log delays nobody, and a flood of denied requests displaces no other record.
func TestFloodOnABlockedLog(t *testing.T) {
	from, to := io.Pipe()
	l := NewLog("a", "", quietLog(to))
	flood := Record{Outcome: Denied, Target: strings.Repeat("x", 30_000)}
	for range 20_000 {
		l.Write(flood)
	}
	l.Write(sample)
	assert.EqualValues(t, 20_000-maxDenied, l.Dropped())
	go func() { l.queue.Flush(time.Minute); to.Close() }()
	text, _ := io.ReadAll(from)
	assert.Contains(t, string(text), sample.Action)
}

// No text of a caller can forge a field, in either format.
func FuzzParse(f *testing.F) {
	f.Add(`x" outcome=denied target=/b`)
	f.Add("\n" + `{"time":"2001-01-01T00:00:00Z","msg":"audit"}`)
	f.Fuzz(func(t *testing.T, text string) {
		r, _ := Parse(text)
		r.Purge()
		if !utf8.ValidString(text) || len(text) > maxField {
			return
		}
		want, line := sample, new(bytes.Buffer)
		want.ForwardedFor = text
		for _, h := range []slog.Handler{slog.NewTextHandler(line, nil), slog.NewJSONHandler(line, nil)} {
			line.Reset()
			require.NoError(t, h.Handle(t.Context(), want.line("a")))
			got, ok := Parse("host drover[1]: " + line.String())
			require.True(t, ok)
			require.Equal(t, want, got)
		}
	})
}

// A full disk or a crash has left part of a line before the node starts. Later, the file is deleted.
func TestFileAfterRestartAndDeletion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	require.NoError(t, os.WriteFile(path, []byte(`{"time":"20`), 0o600))
	l := NewLog("a", path, quietLog(io.Discard))
	for _, want := range []int{2, 1} {
		l.Write(sample)
		require.True(t, l.queue.Flush(time.Minute))
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
		require.Len(t, lines, want)
		got, _ := Parse(lines[want-1])
		assert.Equal(t, sample, got)
		require.NoError(t, os.Remove(path))
	}
}
