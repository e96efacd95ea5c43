package pluginapi_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/pluginapi"
)

// keyTables gives the keys that docs/strategies/abi.md explains, by the heading above
// the table and its number there; "?" marks one that may be missing.
func keyTables(page string) map[string][]string {
	out := map[string][]string{}
	heading, n, in := "", 0, false
	for line := range strings.Lines(page) {
		line = strings.TrimSpace(line)
		cells := strings.Split(line, " | ")
		switch {
		case strings.HasPrefix(line, "#"):
			heading, n = strings.TrimLeft(line, "# "), 0
		case strings.HasPrefix(line, "| Key | "):
			n++
			in = true
		case !strings.HasPrefix(line, "|"):
			in = false
		case in && !strings.HasPrefix(line, "| ---"):
			key := strings.Trim(cells[0], "| `")
			if strings.HasSuffix(cells[1], "optional") {
				key = "?" + key
			}
			at := fmt.Sprintf("%s %d", heading, n)
			out[at] = append(out[at], key)
		}
	}
	return out
}

// inner goes from a map to what stands under its keys; where it holds any key ("*") to what each has.
func inner(t *testing.T, s *schema, rule string, keys ...string) *expr {
	t.Helper()
	e := s.rules[rule].alts[0]
	for _, key := range keys {
		i := slices.IndexFunc(s.flat(e.members), func(m member) bool { return m.many && key == "*" || !m.many && m.key.alts[0].value == key })
		require.GreaterOrEqual(t, i, 0, "%s.%s", rule, key)
		e = s.flat(e.members)[i].value.alts[0]
	}
	return e
}

// docs/strategies/abi.md explains each key of the schema, says which may be missing, and knows none that there is not.
func TestContractPageHasTheKeysOfTheSchema(t *testing.T) {
	data, err := os.ReadFile("../docs/strategies/abi.md")
	require.NoError(t, err)
	page := string(data)
	c := contract(t)
	tables := keyTables(page)
	for at, e := range map[string]*expr{
		"Input 1":      inner(t, c, "allocate-input"),
		"Input 2":      inner(t, c, "allocate-input", "limits"),
		"Nodes 1":      inner(t, c, "node"),
		"Nodes 2":      inner(t, c, "node", "load"),
		"Shard load 1": inner(t, c, "shard-load"),
		"Fractions 1":  inner(t, c, "shard-load", "scaled", "*"),
		"Allocate 1":   inner(t, c, "allocate-output"),
		"Rebalance 1":  inner(t, c, "rebalance-output"),
		"Configure 1":  inner(t, c, "configure-output"),
		"Describe 1":   inner(t, c, "description"),
		"Describe 2":   inner(t, c, "description", "config", "*"),
		"Terms 1":      inner(t, c, "terms-output"),
		"Terms 2":      inner(t, c, "term"),
		"Errors 1":     inner(t, c, "failure"),
	} {
		var want []string
		for _, m := range c.flat(e.members) {
			key := m.key.alts[0].value.(string)
			if m.optional {
				key = "?" + key
			}
			want = append(want, key)
		}
		assert.ElementsMatch(t, want, tables[at], at)
		delete(tables, at)
	}
	assert.Empty(t, tables, "tables of keys that are in no rule")

	for name, e := range c.rules {
		if tag := e.alts[0]; tag.kind == tagged {
			assert.Contains(t, page, fmt.Sprintf("| %s | %d | ", name, tag.tag))
		}
	}
	for _, m := range c.rules["node"].alts[0].members {
		if m.key.alts[0].value == "state" {
			for _, state := range m.value.alts {
				assert.Contains(t, page, fmt.Sprintf("`%q`", state.value))
			}
		}
	}
}

// The bytes on the page are those of the input that it shows as JSON, and mean what stands beside them.
func TestContractPageShowsTheBytes(t *testing.T) {
	page, err := os.ReadFile("../docs/strategies/abi.md")
	require.NoError(t, err)
	example := regexp.MustCompile("(?s)`cluster.json`:\n\n```json\n(.*?)```").FindSubmatch(page)
	blocks := regexp.MustCompile("(?s)```text\n(a[0-9a-f].*?)```").FindAllSubmatch(page, -1)
	require.NotNil(t, example)
	require.Len(t, blocks, 2)

	file, err := snapshotfile.Parse(example[1])
	require.NoError(t, err)
	require.NoError(t, file.SetShards([]uint32{1}))
	homes := pluginapi.Homes{Nodes: []int{1}}
	for i, want := range [][]byte{pluginapi.AppendInput(nil, pluginapi.OpAllocate, &file.Snapshot, file.Shards), pluginapi.AppendHomes(nil, &homes)} {
		var all []byte
		for line := range bytes.Lines(blocks[i][1]) {
			left, right, ok := strings.Cut(strings.TrimSpace(string(line)), "   ")
			require.True(t, ok, "%s", line)
			b, err := hex.DecodeString(strings.ReplaceAll(left, " ", ""))
			require.NoError(t, err, "%s", line)
			all = append(all, b...)
			if strings.Contains(right, " of ") { // the head of what follows
				continue
			}
			text, err := cbor.Diagnose(append([]byte{0xa1}, b...))
			require.NoError(t, err, "%s", line)
			assert.Equal(t, "{"+strings.TrimSpace(right)+"}", text)
		}
		assert.Equal(t, want, all)
	}
}
