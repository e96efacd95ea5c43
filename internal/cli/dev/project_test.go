package dev

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSourcesFollowLinksOnce(t *testing.T) {
	home, shared := t.TempDir(), t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(home, "build"), 0o700))
	for _, path := range []string{home + "/a.py", home + "/node.toml", home + "/build/b.py", shared + "/c.py"} {
		require.NoError(t, os.WriteFile(path, nil, 0o600))
	}
	require.NoError(t, os.Symlink(shared, filepath.Join(home, "lib")))
	require.NoError(t, os.Symlink(home, filepath.Join(shared, "cycle")))

	paths, _, err := new(scanner).sources(home, filepath.Join(home, "node.toml"))
	require.NoError(t, err)
	assert.Equal(t, []string{filepath.Join(home, "a.py"), filepath.Join(home, "lib", "c.py")}, paths)
}

func TestSourcesAreWhatGitDoesNotIgnore(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	write := func(name, text string) string {
		path := filepath.Join(root, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	write(".gitignore", "*.tmp\ndist/\n")
	want := []string{write("app/.gitignore", ".env\n/out\n!keep.tmp\ndocs/**/*.png\r\n")}
	for _, name := range strings.Fields("app/.env app/a.json app/keep.tmp app/src/out/b.tsx lib/dist/index.js") {
		want = append(want, write(name, ""))
	}
	for _, name := range strings.Fields(`.git/HEAD app/a.tmp app/out/a.js app/docs/x/y/a.png app/env/pyvenv.cfg
		app/data-a/LOCK app/node_modules/x/a.js node_modules/@us/other/a.js`) {
		write(name, "")
	}
	require.NoError(t, os.Symlink(root+"/lib", root+"/node_modules/@us/lib"))
	paths, _, err := new(scanner).sources(root+"/app", "")
	require.NoError(t, err)
	assert.ElementsMatch(t, want, paths)
}

func TestSizeAndTimeDecideFirst(t *testing.T) {
	s, path := new(scanner), filepath.Join(t.TempDir(), "a")
	save := func(text string, seconds int64) any {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(seconds, 0)))
		_, digest, err := s.sources(filepath.Dir(path), "")
		require.NoError(t, err)
		return digest
	}
	first := save("a", 1)
	assert.Equal(t, first, save("a", 2), "only touched")
	assert.Equal(t, first, save("b", 2), "not read again")
	assert.NotEqual(t, first, save("b", 3))
}
