package host_test

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
)

// A runtime that lives for years deletes the oldest machine code as it compiles more.
func TestCacheIsTrimmedWithoutARestart(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Chmod(dir, 0o700))
	rt, err := host.NewRuntime(t.Context(), host.Options{CacheDir: dir})
	require.NoError(t, err)
	defer rt.Close(t.Context())
	compile := func(depth int32) (sums []string) {
		s, err := rt.Load(t.Context(), fixture(t, "attack/well-behaved"),
			host.Limits{Budget: time.Minute, Depth: depth}, nil)
		require.NoError(t, err)
		require.NoError(t, s.Close(t.Context()))
		sums, err = filepath.Glob(filepath.Join(dir, "*", "*", "*.sum"))
		require.NoError(t, err)
		return sums
	}
	first := compile(100)[0]
	for i := range 200 {
		old, at := filepath.Join(filepath.Dir(first), strconv.Itoa(i)), time.Now().Add(-time.Hour)
		require.NoError(t, os.WriteFile(old, nil, 0o600))
		require.NoError(t, os.Chtimes(old, at, at))
	}
	kept := compile(101)
	require.Len(t, kept, 128)
	require.Contains(t, kept, first)
}

// Machine code is kept by the module's digest, the cost model and wazero's version,
// and is not made again after a restart; what is damaged is, and whole then.
func TestCacheSurvivesARestart(t *testing.T) {
	ctx := context.Background()
	dir := t.TempDir()
	require.NoError(t, os.Chmod(dir, 0o700))
	loadOnce := func(name string, l host.Limits) {
		rt, err := host.NewRuntime(ctx, host.Options{CacheDir: dir})
		require.NoError(t, err)
		l.Budget = time.Minute // the clock of a busy machine decides nothing here
		s, err := rt.Load(ctx, fixture(t, name), l, nil)
		require.NoError(t, err)
		require.NoError(t, allocate(s).Err)
		require.NoError(t, s.Close(ctx))
		require.NoError(t, rt.Close(ctx))
	}
	kept := func() (code []string) {
		files, err := filepath.Glob(filepath.Join(dir, "cost-model-1", "wazero-*-"+runtime.GOARCH+"-"+runtime.GOOS,
			"*"))
		require.NoError(t, err)
		for _, f := range files {
			if !strings.HasSuffix(f, ".sum") {
				code = append(code, f)
			}
		}
		return code
	}
	loadOnce("attack/well-behaved", host.Limits{})
	files := kept()
	require.Len(t, files, 1)
	good, err := os.ReadFile(files[0])
	require.NoError(t, err)

	long := time.Now().Add(-24 * time.Hour).Truncate(time.Second)
	require.NoError(t, os.Chtimes(files[0], long, long))
	touched := func() bool {
		info, err := os.Stat(files[0])
		require.NoError(t, err)
		return !info.ModTime().Equal(long)
	}
	loadOnce("attack/well-behaved", host.Limits{Fuel: 1_000_000}) // which is not in the code
	require.Equal(t, files, kept())
	require.False(t, touched(), "made again after a restart")

	require.NoError(t, os.WriteFile(files[0], good[:len(good)/2], 0o600))
	require.NoError(t, os.Chtimes(files[0], long, long))
	loadOnce("attack/well-behaved", host.Limits{})
	require.True(t, touched())
	again, err := os.ReadFile(files[0])
	require.NoError(t, err)
	require.Equal(t, good, again)

	loadOnce("attack/grow-once", host.Limits{})
	require.Len(t, kept(), 2, "another module")
}
