package swap

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
)

// filedTown gives a leader a, and a node b that watches a module's file. Both begin with the module one.
func filedTown(t *testing.T, one []byte) (a, b *resident, path string) {
	w := newTown(t)
	path = filepath.Join(t.TempDir(), "strategy.wasm")
	put(t, path, one)
	a = w.add("a", file(path))
	b = w.add("b", file(path))
	b.watch()
	return a, b, path
}

// A change of a module's file is proposed to the cluster. What is refused is not tried again by itself, but when the
// configuration is read again.
func TestFileIsProposed(t *testing.T) {
	t.Parallel()
	one, two := variant(t, 1), variant(t, 2)
	a, b, path := filedTown(t, one)
	put(t, path, two)
	a.awaitDigest(digest.Of(two))
	b.awaitCount(FileSwapped, 1)

	put(t, path, two[:len(two)/2])
	b.awaitCount(FileRefused, 1)
	assert.Equal(t, digest.Of(two), digest.Digest(a.now().Spec.Digest))
	b.reloads <- file(path)
	b.awaitCount(FileRefused, 2)
	put(t, path, two)
	b.awaitCount(FileSame, 1)
}

// A node keeps the module of its file even while the cluster does not use it.
func TestModulesInUse(t *testing.T) {
	t.Parallel()
	one, two := variant(t, 1), variant(t, 2)
	a, b, path := filedTown(t, one)
	b.town.goAway("a")
	put(t, path, two)
	b.awaitCount(FileDelayed, 1)
	assert.Contains(t, b.ModulesInUse(), digest.Of(two))
	assert.NotContains(t, a.ModulesInUse(), digest.Of(two))
	b.town.goAway()
	a.awaitDigest(digest.Of(two))
	assert.Subset(t, a.ModulesInUse(), []digest.Digest{digest.Of(one), digest.Of(two)})
}

// A change that can't be proposed, since no leader can be reached, is proposed once it can. It is not forgotten
// because the file can't be read for a while.
func TestChangeOfAFileWaitsForTheLeader(t *testing.T) {
	t.Parallel()
	for _, isLost := range []bool{false, true} {
		one, two := variant(t, 1), variant(t, 2)
		a, b, path := filedTown(t, one)
		b.town.goAway("a")
		put(t, path, two)
		b.awaitCount(FileDelayed, 1)
		assert.True(t, b.log.contains("cannot propose the changed strategy file yet"))
		if isLost {
			require.NoError(t, os.Remove(path))
			require.NoError(t, os.Mkdir(path, 0o700))
			b.awaitCount(FileRefused, 1)
			require.NoError(t, os.Remove(path))
			put(t, path, two)
		}
		b.town.goAway()
		a.awaitDigest(digest.Of(two))
	}
}

// Only what nobody has judged yet is proposed again: a refusal would be the same each time.
func TestWhatIsProposedAgain(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want bool
	}{
		{&problem.Error{Kind: problem.Unavailable}, true},
		{&problem.Error{Kind: problem.Conflict}, true},
		{&problem.Error{Kind: problem.RefusedStrategy}, false},
		{&problem.Error{Kind: problem.Untrusted}, false},
		{errors.New("the connection broke"), true},
		{fmt.Errorf("swap: %w", &LastingError{Err: errors.New("the module is too large for a call")}), false},
		{errTakenBack, false},
	} {
		assert.Equal(t, c.want, isPassing(c.err), "%v", c.err)
	}
}

// A file that is written in place, with the size and the time that it had, is seen as another one.
func TestStampOfAFileWithItsOldTime(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "strategy.wasm")
	none, err := stampsOf(path)
	require.ErrorIs(t, err, os.ErrNotExist)
	assert.True(t, none.same(stamps{}))
	require.NoError(t, os.WriteFile(path, []byte("one"), 0o600))
	old := time.Now().Add(-time.Hour)
	require.NoError(t, os.Chtimes(path, old, old))
	before, err := stampsOf(path)
	require.NoError(t, err)
	again, err := stampsOf(path)
	require.NoError(t, err)
	assert.True(t, before.same(again))
	assert.False(t, before.same(none))
	if statusChange(path) == 0 {
		t.Skip("this system does not tell when a file's status changed")
	}
	require.Eventually(t, func() bool { // the file system's clock may be coarse
		require.NoError(t, os.WriteFile(path, []byte("two"), 0o600))
		require.NoError(t, os.Chtimes(path, old, old))
		after, err := stampsOf(path)
		return err == nil && !after.same(before)
	}, patience, poll)
}

// Nodes that see the same file change all propose it, and all but one lose. Only a repeated conflict is a warning.
func TestFirstConflictIsNoWarning(t *testing.T) {
	t.Parallel()
	_, b, _ := filedTown(t, variant(t, 1))
	const warning = `level=WARN msg="cannot propose`
	w, f, conflict := &files{s: b.Service}, &filed{}, &problem.Error{Kind: problem.Conflict}
	w.delay(t.Context(), f, conflict)
	assert.False(t, b.log.contains(warning))
	w.delay(t.Context(), f, conflict)
	assert.True(t, b.log.contains(warning))
}
