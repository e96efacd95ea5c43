package consensus

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A voter crashes before each write of a vote. After its restart, the candidate of its previous vote, whose log is
// behind by now, does not get the new one.
func TestCrashDuringAVote(t *testing.T) { bubble.Test(t, testCrashDuringAVote) }

func testCrashDuringAVote(t *testing.T) {
	v := newScriptedVoter(t)
	require.True(t, v.votesFor(2, raft.RequestVoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1}))
	require.True(t, v.appendFrom(3, raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 1, PrevLogTerm: 1,
		Entries: []*raft.Log{{Index: 2, Term: 3, Type: raft.LogNoop}}}))

	crashes := make(chan string, 10)
	v.onWrite.Store(new(func(key string) {
		dir := filepath.Join(t.TempDir(), key)
		assert.NoError(t, os.CopyFS(dir, os.DirFS(v.dir)))
		crashes <- dir
	}))
	require.True(t, v.votesFor(3, raft.RequestVoteRequest{Term: 4, LastLogIndex: 2, LastLogTerm: 3}))
	v.onWrite.Store(nil)
	require.Len(t, crashes, writesPerVote)
	for range writesPerVote {
		require.NoError(t, v.Close())
		v.dir, v.addr = <-crashes, ""
		start(t, v.server)
		for _, term := range []uint64{2, 4} {
			require.False(t, v.votesFor(2, raft.RequestVoteRequest{Term: term, LastLogIndex: 1, LastLogTerm: 1}),
				"term %d, after a crash before %s", term, filepath.Base(v.dir))
		}
		require.True(t, v.votesFor(3, raft.RequestVoteRequest{Term: 4, LastLogIndex: 2, LastLogTerm: 3}))
	}
}
