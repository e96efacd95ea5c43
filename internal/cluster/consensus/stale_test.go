package consensus

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A follower installs a snapshot over uncommitted entries of a former leader, which end at index 4. It then accepts
// the next entry, or ends and accepts it after a restart.
func TestSnapshotOverAConflictingLog(t *testing.T) {
	for index, ends := range map[uint64]bool{3: true, 4: true, 5: false} {
		bubble.Run(t, fmt.Sprint("snapshot at ", index), func(t *testing.T) {
			v := newScriptedVoter(t)
			fatal, change := make(chan error, 1), v.change
			v.change = func(c Config) Config { c.Fatal = func(err error) { fatal <- err }; return change(c) }
			restart := func() {
				require.NoError(t, v.Close())
				start(t, v.server)
			}
			restart()
			entry := func(index, term uint64) *raft.Log {
				return &raft.Log{Index: index, Term: term, Type: raft.LogNoop}
			}
			require.True(t, v.appendFrom(2, raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1,
				Entries: []*raft.Log{entry(2, 2), entry(3, 2), entry(4, 2)}}))
			require.True(t, v.installsFrom(3, 3, index))
			ended := len(fatal) > 0
			if ended {
				restart()
			}
			require.True(t, v.appendFrom(3, raft.AppendEntriesRequest{Term: 3, PrevLogEntry: index, PrevLogTerm: 3,
				Entries: []*raft.Log{entry(index+1, 3)}}))
			require.Equal(t, ends, ended)
		})
	}
}
