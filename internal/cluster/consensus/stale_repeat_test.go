package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// The response to the first entry after a snapshot is lost. Raft rejects the repeated request, so the leader sends the
// snapshot again. The follower accepts the entry after that, if need be after a restart.
func TestSnapshotOverTheEntriesThatFollowIt(t *testing.T) {
	bubble.Test(t, testSnapshotOverTheEntriesThatFollowIt)
}

func testSnapshotOverTheEntriesThatFollowIt(t *testing.T) {
	v := newScriptedVoter(t)
	fatal, change := make(chan error, 1), v.change
	v.change = func(c Config) Config { c.Fatal = func(err error) { fatal <- err }; return change(c) }
	restart := func() {
		require.NoError(t, v.Close())
		start(t, v.server)
	}
	restart()
	next := raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 5, PrevLogTerm: 3,
		Entries: []*raft.Log{{Index: 6, Term: 3, Type: raft.LogNoop}}}
	require.True(t, v.installsFrom(3, 3, 5))
	require.True(t, v.appendFrom(3, next))
	require.False(t, v.appendFrom(3, next))
	require.Empty(t, fatal)
	require.True(t, v.installsFrom(3, 3, 5))
	if len(fatal) > 0 {
		restart()
	}
	require.True(t, v.appendFrom(3, next))
}
