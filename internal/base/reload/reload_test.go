package reload

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fixture is a value of two files that must have the same contents.
type fixture struct {
	t       *testing.T
	dir     string
	watcher *Watcher
	value   *Value[string]
	log     bytes.Buffer
	changes []string
	refusal error
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, dir: t.TempDir()}
	f.watcher = NewWatcher(slog.New(slog.NewTextHandler(&f.log, nil)))
	f.write("one", "a", "b")
	var err error
	f.value, err = Open(f.watcher, "pair", []string{f.path("a"), f.path("b")}, func(c [][]byte) (string, error) {
		if !bytes.Equal(c[0], c[1]) {
			return "", errors.New("the files differ")
		}
		return string(c[0]), f.refusal
	})
	require.NoError(t, err)
	f.value.OnChange(func(s string) { f.changes = append(f.changes, s) })
	return f
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, name) }

func (f *fixture) write(text string, names ...string) {
	for _, name := range names {
		require.NoError(f.t, os.WriteFile(f.path(name), []byte(text), 0o600))
	}
}

func (f *fixture) poll(times int) {
	for range times {
		f.watcher.all()[0].poll(f.watcher.log)
	}
}

func TestContentsApplyOnlyOnceTheyAreStable(t *testing.T) {
	f := newFixture(t)
	f.write("tw", "a", "b")
	f.poll(1)
	f.write("two", "a", "b")
	f.poll(1)
	require.Equal(t, "one", f.value.Get())
	f.poll(3)
	require.Equal(t, "two", f.value.Get())
	require.Equal(t, []string{"two"}, f.changes)
}

func TestLastingFailureIsReportedOnce(t *testing.T) {
	for name, breakIt := range map[string]func(*fixture){
		"the files differ": func(f *fixture) { f.write("two", "a") },
		"no such file":     func(f *fixture) { require.NoError(t, os.Remove(f.path("a"))) },
		"than 1 MiB":       func(f *fixture) { f.write(strings.Repeat("x", maxFile+1), "a") },
	} {
		f := newFixture(t)
		breakIt(f)
		f.poll(patience - 1)
		require.Empty(t, f.watcher.Warnings())
		f.poll(5)
		require.Contains(t, strings.Join(f.watcher.Warnings(), ""), name)
		require.Equal(t, 1, strings.Count(f.log.String(), "cannot reload"))
		require.Equal(t, "one", f.value.Get())

		f.write("one", "a")
		f.poll(1)
		require.Equal(t, []Status{{Name: "pair"}}, f.watcher.Statuses())
		require.Empty(t, f.changes)
	}
}

func TestRefusedContentsAreParsedAgain(t *testing.T) {
	f := newFixture(t)
	f.refusal = errors.New("not valid yet")
	f.write("two", "a", "b")
	f.poll(5)
	require.Equal(t, "one", f.value.Get())
	f.refusal = nil
	f.poll(1)
	require.Equal(t, "two", f.value.Get())
}

func TestRunFollowsASymbolicLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		go f.watcher.Run(t.Context())
		f.write("two", "target")
		for _, name := range []string{"a", "b"} {
			require.NoError(t, os.Symlink(f.path("target"), f.path("link")))
			require.NoError(t, os.Rename(f.path("link"), f.path(name)))
		}
		<-time.After(2 * interval)
		synctest.Wait()
		require.Equal(t, "two", f.value.Get())
	})
}

func TestOpenWithoutAWatcher(t *testing.T) {
	_, err := Open(nil, "dir", []string{t.TempDir()}, func([][]byte) (int, error) { return 0, nil })
	require.ErrorContains(t, err, "not a regular file")
	require.Empty(t, (*Watcher)(nil).Warnings())
}
