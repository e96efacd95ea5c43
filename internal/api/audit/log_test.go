package audit

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

var sample = Record{
	Time: time.Unix(1e9, 0).UTC(), Action: "entity.purge", Target: "/a?b=1", Outcome: OK, Node: "a", Sequence: 1,
}

// nthSample is the sample as it is read after n-1 others.
func nthSample(n int) Record {
	r := sample
	if n > 1 {
		r.Sequence, r.Previous = uint64(n), r.Time
	}
	return r
}

func quietLog(to io.Writer) *logging.Queue {
	return logging.NewQueue(slog.NewTextHandler(to, &slog.HandlerOptions{Level: slog.LevelError}))
}

func TestUnwritableFileFallsBackToTheLog(t *testing.T) {
	var text bytes.Buffer
	path, log := filepath.Join(t.TempDir(), "missing", "audit"), quietLog(&text)
	l := NewLog("a", path, "", log)
	l.Write(sample)
	require.True(t, l.Flush() && log.Flush(time.Minute))
	got, _ := Parse(text.String())
	assert.Equal(t, sample, got)

	require.NoError(t, os.Mkdir(filepath.Dir(path), 0o700))
	l.Write(sample)
	require.True(t, l.Flush())
	line, err := os.ReadFile(path)
	require.NoError(t, err)
	got, _ = Parse(string(line))
	assert.Equal(t, nthSample(2), got)
	assert.EqualValues(t, 1, l.Dropped())
}

// A blocked log delays nobody, and a flood of denied requests displaces no other record.
func TestFloodOnABlockedLog(t *testing.T) {
	from, to := io.Pipe()
	l := NewLog("a", "", "", quietLog(to))
	flood := Record{Outcome: Denied, Target: strings.Repeat("x", 30_000)}
	for range 20_000 {
		l.Write(flood)
	}
	l.Write(sample)
	assert.EqualValues(t, 20_000-maxDenied, l.Dropped())
	go func() { l.Flush(); to.Close() }()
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
	l := NewLog("a", path, "", quietLog(io.Discard))
	for i, want := range []int{2, 1} {
		l.Write(sample)
		require.True(t, l.Flush())
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
		require.Len(t, lines, want)
		got, _ := Parse(lines[want-1])
		assert.Equal(t, nthSample(i+1), got)
		require.NoError(t, os.Remove(path))
	}
}

type slowDisk struct {
	slog.Handler
	delay time.Duration
	syncs atomic.Int64
}

func (d *slowDisk) Sync() error {
	bubble.Sleep(d.delay)
	d.syncs.Add(1)
	return nil
}

func TestCommitsShareASync(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &slowDisk{Handler: slog.DiscardHandler, delay: time.Second}
		l := NewLog("a", "", "", logging.NewQueue(disk))
		l.Write(sample)
		var purges sync.WaitGroup
		for range 100 {
			purges.Go(func() {
				assert.NoError(t, l.Commit(sample))
				assert.EqualValues(t, 2, disk.syncs.Load())
			})
		}
		purges.Wait()

		disk.delay = writeTimeout + time.Second
		assert.ErrorIs(t, l.Commit(sample), errBlocked)
		assert.True(t, l.Flush())
	})
}

// A shutdown waits for the group that is being written, and for the one behind it.
func TestFlushWaitsForASlowDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var text bytes.Buffer
		disk := &slowDisk{Handler: slog.NewTextHandler(&text, nil), delay: 3 * time.Second}
		l := NewLog("a", "", "", logging.NewQueue(disk))
		for range 2000 {
			l.Write(sample)
		}
		require.True(t, l.Flush())
		assert.EqualValues(t, 2, disk.syncs.Load())
		assert.Equal(t, 2000, strings.Count(text.String(), sample.Action))
	})
}

// Each record is from another process, and the node's disk is replaced before the fifth.
func TestGapsAcrossRestarts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "position")
	at := func(i int) time.Time { return sample.Time.Add(time.Duration(i) * time.Hour) }
	var records []Record
	for i := range 7 {
		if i == 4 {
			require.NoError(t, os.Remove(path))
		}
		var text bytes.Buffer
		require.NoError(t, NewLog("a", "", path, quietLog(&text)).Commit(Record{Time: at(i), Outcome: OK}))
		r, _ := Parse(text.String())
		records = append(records, r)
	}
	without := func(missing ...int) Coverage {
		c := Coverage{}
		for i, r := range slices.Backward(records) {
			if !slices.Contains(missing, i) {
				c.Add(r)
			}
		}
		return c
	}
	assert.Empty(t, without().Gaps(at(0)))
	assert.Empty(t, without(0, 1).Gaps(at(2)))
	assert.Equal(t, []Gap{{"a", 1, 2, at(1)}}, without(0, 1).Gaps(at(1)))
	assert.Equal(t, []Gap{{"a", 2, 3, at(2)}}, without(1, 2).Gaps(at(0)))
	assert.Equal(t, []Gap{{"a", 1, 2, at(5)}}, without(4, 5).Gaps(at(0)))
	assert.Equal(t, at(5), without(6).End("a"))
	assert.Equal(t, []time.Time{at(1)}, without(2, 3).EarlierEnds("a", at(0)))
	assert.Empty(t, without(2, 3).EarlierEnds("a", at(5)))
}

func TestControlCharactersAreEscaped(t *testing.T) {
	var text bytes.Buffer
	r := sample
	r.ForwardedFor = "é\t\x7f\u009b\u202e\x9b"
	require.NoError(t, NewLog("a", "", "", logging.NewQueue(slog.NewJSONHandler(&text, nil))).Commit(r))
	got, _ := Parse(text.String())
	assert.Equal(t, `é\t\x7f\u009b\u202e\x9b`, got.ForwardedFor)
}

func TestFileSystemThatCannotSyncDirectories(t *testing.T) {
	for errno, works := range map[syscall.Errno]bool{syscall.EINVAL: true, syscall.ENOTSUP: true, syscall.EIO: false} {
		l := NewLog("a", filepath.Join(t.TempDir(), "audit"), "", logging.NewQueue(slog.DiscardHandler))
		l.file.syncDir = func(dir string) error { return &os.PathError{Op: "sync", Path: dir, Err: errno} }
		assert.Equal(t, works, l.Commit(sample) == nil, errno)
	}
}
