package dev

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/cli/strategy"
)

// A node gets the commands' cache only while it can start with it, and never loses its own.
func TestShareCache(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	fresh, used := t.TempDir(), t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(used, "cache"), 0o700))
	shareCache(t.Context(), used)
	assert.DirExists(t, filepath.Join(used, "cache"))

	shareCache(t.Context(), fresh)
	target, err := os.Readlink(filepath.Join(fresh, "cache"))
	require.NoError(t, err)
	assert.Equal(t, strategy.CacheDir(), target)

	require.NoError(t, os.Chmod(target, 0o777))
	shareCache(t.Context(), fresh)
	assert.NoFileExists(t, filepath.Join(fresh, "cache"))
}

// A node that noticed the tested file of the previous edit after the swap would bring that older module back.
func TestDraftIsSwappedOnceTheNodesHaveReadTheTestedFile(t *testing.T) {
	tested, older := digest.Of([]byte("tested")), digest.Of([]byte("older"))
	const view = `{"strategies":[{"type":"other"},{"type":"cart","digest":"%s","drift":[%s]}]}`
	drift := func(d digest.Digest) string { return fmt.Sprintf(`{"digest":"%s"}`, d) }
	for name, c := range map[string]struct {
		first string
		age   time.Duration
		want  string
	}{
		"one node is late":    {fmt.Sprintf(view, tested, drift(older)), -time.Hour, "list list swap"},
		"all nodes are late":  {fmt.Sprintf(view, older, ""), -time.Hour, "list list swap"},
		"a draft is active":   {fmt.Sprintf(view, older, drift(tested)), -time.Hour, "list swap"},
		"the file is too old": {fmt.Sprintf(view, tested, drift(older)), time.Hour, "swap"},
		"the list fails":      {"no leader", -time.Hour, "list swap"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for name, text := range map[string]string{
				"mine.wasm": "tested", "view": c.first, "next": fmt.Sprintf(view, tested, ""),
				"drover": "#!/bin/sh\nprintf '%s ' $2 >>ran; cat view; cp next view",
			} {
				require.NoError(t, os.WriteFile(name, []byte(text), 0o700))
			}
			require.NoError(t, os.Chtimes("mine.wasm", time.Time{}, time.Now().Add(-c.age)))
			build := task{".", "true"}
			s := &session{
				cluster:   &cluster{drover: "./drover", console: &console{status: io.Discard, log: io.Discard}},
				project:   project{drafts: map[task][]draft{build: {{"cart", "build/dev/mine.wasm"}}}},
				stopTests: map[task]func(){},
			}
			assert.True(t, s.swapDrafts(t.Context(), build))
			s.stopTests[build]()
			ran, err := os.ReadFile("ran")
			require.NoError(t, err)
			assert.Equal(t, c.want+" ", string(ran))
		})
	}
}
