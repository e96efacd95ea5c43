package consensus

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// lonely starts a server that is the only voter, on a directory of its own.
func lonely(t *testing.T) *server {
	t.Helper()
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	start(t, s)
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)
	return s
}

// removeAll removes what a pattern matches below a directory, but for one name.
func removeAll(t *testing.T, dir, pattern, but string) {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	require.NotEmpty(t, found, pattern)
	for _, f := range found {
		if filepath.Base(f) != but {
			require.NoError(t, os.RemoveAll(f))
		}
	}
}

// A server that has lost a part of what it had on disk does not start: it would vote as if it knew what it had
// acknowledged, and how it had voted. Neither a snapshot nor the absence of one hides the loss, nor does a second
// start, nor data of the first releases, which wrote no marks.
func TestLostPartOfTheLogEndsTheStart(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	for name, lose := range map[string]func(t *testing.T, dir string){
		"the log's directory": func(t *testing.T, dir string) { removeAll(t, dir, "wal", "") },
		"all in it":           func(t *testing.T, dir string) { removeAll(t, dir, "wal/*", "") },
		"all but its mark":    func(t *testing.T, dir string) { removeAll(t, dir, "wal/*", markName) },
		"its index":           func(t *testing.T, dir string) { removeAll(t, dir, "wal/"+metadb.FileName, "") },
		"its newest entries, and a mark": func(t *testing.T, dir string) {
			removeAll(t, dir, "wal/"+markName, "")
			files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
			require.NoError(t, err)
			b, err := os.ReadFile(files[len(files)-1])
			require.NoError(t, err)
			clear(b[used(t, files[len(files)-1])-64:])
			require.NoError(t, os.WriteFile(files[len(files)-1], b, 0o600))
		},
	} {
		for _, isOld := range []bool{false, true} {
			for _, hasSnapshot := range []bool{false, true} {
				if isOld && strings.Contains(name, "mark") {
					continue
				}
				t.Run(name, func(t *testing.T) {
					s := lonely(t)
					if hasSnapshot {
						require.NoError(t, s.raft.Snapshot().Error())
					}
					require.NoError(t, s.raft.Barrier(0).Error())
					require.NoError(t, s.Close())
					if isOld {
						removeAll(t, s.dir, "wal/"+markName, "")
						removeAll(t, s.dir, markCopy, "")
					}
					lose(t, s.dir)
					for range 2 {
						_, err := openDir(t, s.dir)
						require.ErrorContains(t, err, "is damaged")
						require.ErrorContains(t, err, "if other coordinators serve")
					}
				})
			}
		}
	}
}

// A mark that is lost alone is no reason not to start. It is told once, and written anew.
func TestLostMarkIsTold(t *testing.T) { bubble.Test(t, testLostMarkIsTold) }

func testLostMarkIsTold(t *testing.T) {
	for _, name := range []string{"wal/" + markName, markCopy} {
		s := lonely(t)
		require.NoError(t, s.Close())
		path := filepath.Join(s.dir, name)
		require.NoError(t, os.Truncate(path, 0))
		for _, isTold := range []bool{true, false} {
			var log bytes.Buffer
			s.change = func(c Config) Config { c.Logger = slog.New(slog.NewTextHandler(&log, nil)); return c }
			start(t, s)
			require.NoError(t, s.Close())
			assert.Equal(t, isTold, strings.Contains(log.String(),
				"a marker file of the raft log is missing or corrupt"))
		}
	}
}
