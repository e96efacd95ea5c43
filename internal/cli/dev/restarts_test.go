package dev

import (
	"cmp"
	"maps"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRestartBudget(t *testing.T) {
	for name, c := range map[string]struct {
		file               string // "": a new one each time
		atStart            bool   // it is written after each restart
		seconds            int    // it is written every second for this long
		restarts           int
		deploysTheLastSave bool
	}{
		"pid file":    {file: "a", atStart: true, restarts: maxRestarts},
		"new files":   {atStart: true, restarts: maxRestarts},
		"heartbeat":   {file: "a", seconds: 100, restarts: maxRestarts - 1},
		"rapid edits": {file: "a", seconds: 30, restarts: maxRestarts, deploysTheLastSave: true},
	} {
		files, now, restarts := map[string]string{"a": "", "b": ""}, time.Now(), 0
		deployed := maps.Clone(files)
		b := restartBudget{digests: deployed}
		for second := range 100 {
			started, text := b.restarted.IsZero(), strconv.Itoa(second)
			if started {
				b.restarted = now
			}
			now = now.Add(time.Second)
			if started && c.atStart || second < c.seconds {
				files[cmp.Or(c.file, text)] = text
			}
			if maps.Equal(files, deployed) {
				continue
			}
			allowed := b.allow(now, maps.Clone(files))
			if allowed {
				deployed, restarts = maps.Clone(files), restarts+1
			}
		}
		assert.Equal(t, c.restarts, restarts, name)
		assert.Equal(t, c.deploysTheLastSave, maps.Equal(files, deployed), name)
		files["b"] = "edited"
		assert.True(t, b.allow(now, files), name)
	}
}

// Two scans can both find a file empty, between its truncation and its write.
func TestRestartWithoutAVisibleChangeKeepsTheCount(t *testing.T) {
	now := time.Now()
	b := restartBudget{digests: map[string]string{"a": ""}, previous: map[string]int{"a": maxRestarts}}
	assert.True(t, b.allow(now, b.digests))
	b.restarted = now
	assert.False(t, b.allow(now, map[string]string{"a": "1"}))
}
