package filewatch

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const patience = 30 * time.Second

// watched opens a watcher that looks by itself never, unless the test wants it
// to, and takes the look that Watch asks for.
func watched(t *testing.T, every time.Duration, paths ...string) *Watcher {
	t.Helper()
	w := open(slog.New(slog.DiscardHandler), every, true)
	t.Cleanup(w.Close)
	w.Watch(paths)
	awaitLook(t, w)
	return w
}

func awaitLook(t *testing.T, w *Watcher) {
	t.Helper()
	select {
	case <-w.Looks():
	case <-time.After(patience):
		t.Fatal("nobody was told to look")
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

// The ways in which editors, deployments and Kubernetes change a file are all seen.
func TestChangesAreSeen(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, dir, file string){
		"written in place": func(t *testing.T, _, file string) { write(t, file, "two") },
		"renamed into its place": func(t *testing.T, dir, file string) {
			write(t, filepath.Join(dir, "new"), "two")
			require.NoError(t, os.Rename(filepath.Join(dir, "new"), file))
		},
		"removed": func(t *testing.T, _, file string) { require.NoError(t, os.Remove(file)) },
		"removed and made again": func(t *testing.T, _, file string) {
			require.NoError(t, os.Remove(file))
			write(t, file, "two")
		},
		"moved away, as a backup": func(t *testing.T, _, file string) { require.NoError(t, os.Rename(file, file+"~")) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "s.wasm")
			write(t, file, "one")
			w := watched(t, time.Hour, file)
			change(t, dir, file)
			awaitLook(t, w)
		})
	}
}

// As Kubernetes updates a ConfigMap: the file is a link through a link, and that is the one that is turned.
func TestLinksAreFollowed(t *testing.T) {
	dir := t.TempDir()
	for _, v := range []string{"..1", "..2"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, v), 0o700))
		write(t, filepath.Join(dir, v, "s.wasm"), v)
	}
	require.NoError(t, os.Symlink("..1", filepath.Join(dir, "..data")))
	file := filepath.Join(dir, "s.wasm")
	require.NoError(t, os.Symlink(filepath.Join("..data", "s.wasm"), file))
	w := watched(t, time.Hour, file)
	require.NoError(t, os.Symlink("..2", filepath.Join(dir, "..tmp")))
	require.NoError(t, os.Rename(filepath.Join(dir, "..tmp"), filepath.Join(dir, "..data")))
	awaitLook(t, w)
	// The directory that it leads to now is watched too.
	write(t, filepath.Join(dir, "..2", "s.wasm"), "three")
	awaitLook(t, w)
}

// What the kernel does not tell, as when a whole directory is put in the place
// of another, is found by the look at the interval.
func TestLooksByItself(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "in", "s.wasm")
	w := watched(t, 10*time.Millisecond, file)
	for range 3 {
		awaitLook(t, w)
	}
}

// Other files of the directory, such as a log, are no reason for a look.
func TestOtherFilesAreNone(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "s.wasm")
	write(t, file, "one")
	w := watched(t, time.Hour, file)
	write(t, filepath.Join(dir, "node.log"), "line")
	w.Watch([]string{file}) // the event of the log has been taken or lies before this, whose look comes
	awaitLook(t, w)
	select {
	case <-w.Looks():
		t.Fatal("a look for a file that is not watched")
	case <-time.After(3 * quiet):
	}
}

func TestSpots(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, os.Symlink(dir, filepath.Join(dir, "loop")))
	require.NoError(t, os.Symlink("b", filepath.Join(dir, "a")))
	require.NoError(t, os.Symlink("a", filepath.Join(dir, "b")))
	at := func(path string) map[string]map[string]bool {
		spots := map[string]map[string]bool{}
		addSpots(spots, path)
		return spots
	}
	assert.Equal(t, map[string]map[string]bool{dir: {"none": true}}, at(filepath.Join(dir, "none", "s.wasm")),
		"what is missing is what is waited for")
	assert.Equal(t, map[string]map[string]bool{dir: {"a": true, "b": true}}, at(filepath.Join(dir, "a")),
		"links in a circle end")
	assert.Equal(t, map[string]map[string]bool{dir: {"loop": true, "s.wasm": true}},
		at(dir+"/loop/../"+filepath.Base(dir)+"/s.wasm"))
}
