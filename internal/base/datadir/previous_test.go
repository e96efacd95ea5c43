package datadir

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Each step gives a node's file a value, or with "set" the cluster. All begin with X.
func TestAnEditTakesEffectOnce(t *testing.T) {
	for steps, want := range map[string]string{
		"a=Y b=Y":                     "Y",
		"a=Y set=Z b=Y":               "Z",
		"a=Y set=X b=Y":               "X",
		"a=Y a=Z b=Y":                 "Z",
		"a=Y b=Z":                     "Z",
		"a=Y a=X b=Y":                 "Y",
		"a=Y a=X b=Y b=X":             "X",
		"a=Y b=Y a=X b=X b=Y":         "Y",
		"a=Y b=Y a=X b=X b=Y b=X":     "X",
		"a=Y b=Y a=Z b=Z b=Y":         "Y",
		"a=Y a=Z b=Y set=W b=Z b=V":   "V",
		"a=Y b=Y b=X set=Z a=X c=X":   "Z",
		"a=Y b=Y c=Y a=X b=X c=X c=Y": "Y",
	} {
		cluster, now := "X", time.UnixMilli(1)
		dirs := map[string]string{"a": t.TempDir(), "b": t.TempDir(), "c": t.TempDir()}
		open := func(dir string) *PreviousConfig { // each step is a restart
			p, err := OpenPreviousConfig(dir, func() time.Time { return now }, slog.New(slog.DiscardHandler))
			require.NoError(t, err)
			p.Begin("s", Values{"k": "X"})
			return p
		}
		for step := range strings.FieldsSeq(steps) {
			now = now.Add(time.Second)
			node, value, _ := strings.Cut(step, "=")
			if node == "set" {
				cluster = value
				continue
			}
			p := open(dirs[node])
			p.Update("s", Values{"k": value})
			var all []History
			for _, dir := range dirs {
				all = append(all, open(dir).History())
			}
			if len(p.Pending("s")) > 0 && !p.SkipIfApplied(all, "s", "k") {
				cluster = value
				p.Done("s", "k")
			}
		}
		assert.Equal(t, want, cluster, steps)
	}
}

func TestADamagedPreviousConfigIsNamed(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, previousFile), []byte("{"), 0o600))
	_, err := OpenPreviousConfig(dir, nil, slog.New(slog.DiscardHandler))
	assert.ErrorContains(t, err, previousFile)
}
