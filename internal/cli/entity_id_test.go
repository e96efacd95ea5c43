package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cli/command"
)

func TestPrintedIDsWorkInEveryCommand(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a node")
	}
	j := &jobs{t: t, dir: t.TempDir(), nodes: map[string]*jobNode{}, noteVersion: 1}
	defer j.stopAll()
	j.start("a")
	literal := func(id string) {
		var out bytes.Buffer
		args := []string{"entity", "ask", "--address", j.nodes["a"].HTTP, "--token", "admin-0123456789"}
		require.Zero(t, run(append(args, "--", "note", id, `{"write":"first"}`), nil, &out, &out), &out)
	}
	ids := []string{"plain", "a b", `"it's"`, "-x", "\x1b[2J\n\x00", "\xff", "50%", "c%20d", "$(x)*", "~", "é\u202e",
		strings.Repeat(" ", 1024)}
	for _, id := range ids {
		literal(id)
	}
	listed := j.must(0, "entity", "list", "note")
	require.Len(t, strings.Fields(listed), len(ids))
	for id := range strings.FieldsSeq(listed) {
		j.must(0, "entity", "ask", "note", id, `{"write":"second"}`)
		assert.Contains(t, j.must(0, "entity", "inspect", "note", id), `"first"`)
	}
	require.Equal(t, listed, j.must(0, "entity", "list", "note"))
	for id := range strings.FieldsSeq(listed) {
		j.must(0, "entity", "tell", "--escaped", "note", id, `{"write":"third"}`)
		j.must(0, "entity", "log", "--escaped", "note", id)
		assert.Contains(t, j.must(0, "entity", "inspect", "--escaped", "note", id), `"second"`)
	}

	// A literal ID keeps its meaning, and nothing is guessed once both entities exist.
	literal("c%20d")
	require.Equal(t, listed, j.must(0, "entity", "list", "note"))
	j.must(0, "entity", "ask", "--escaped=false", "note", "a%20b", `{"write":"other"}`)
	j.must(command.ExitUsage, "entity", "delete", "note", "a%20b", "--accept-data-loss")
	assert.NotContains(t, j.must(0, "entity", "inspect", "--escaped", "note", "a%20b"), "other")
}

func TestPrintedIDsWithoutAState(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a node")
	}
	j := &jobs{t: t, dir: t.TempDir(), nodes: map[string]*jobNode{}, noteVersion: 1}
	defer j.stopAll()
	j.start("a")
	j.must(0, "entity", "ask", "--escaped", "job", "a%20b", `{"start":"send to bytes"}`)
	assert.Equal(t, "a%20b\n", j.must(0, "entity", "list", "job", "--prefix", "a%20"))
	assert.Equal(t, "a%20b\n", j.must(0, "entity", "list", "job", "--prefix", "%61", "--escaped"))
	assert.Empty(t, j.must(0, "entity", "list", "job", "--prefix", "a%20", "--escaped=false"))

	j.must(0, "entity", "delete", "job", "a%20b", "--accept-data-loss") // its Send stays
	assert.Contains(t, j.must(0, "entity", "inspect", "job", "a%20b"), "gone/%FF%25")

	assert.Contains(t, j.must(0, "entity", "ask", "note", "c%20d", `{"write":""}`), "c%2520d", "a warning")
	assert.NotContains(t, j.must(0, "entity", "ask", "--escaped=false", "note", "c%20d", `{"write":""}`), "c%2520d")
}
