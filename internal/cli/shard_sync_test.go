package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestSyncReadsSavedText(t *testing.T) {
	const text = "{\"name\":\"a\",\"data\":{\"z\":1.0, \"a\":2},\"require\":null}\r\n\r\n{\"name\":\"b\",\"data\":null}"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	for _, input := range []string{text, "\ufeff" + text, utf16} {
		read, err := readSyncInput(strings.NewReader(input), "")
		require.NoError(t, err)
		first := spec.NameItem{Name: "a", Data: []byte(`{"a":2,"z":1.0}`)}
		assert.Equal(t, []syncItem{{NameItem: first}, {NameItem: spec.NameItem{Name: "b"}}}, read.items)
	}
	for _, bad := range []string{
		`{"name":"a"}`, `{"name":"b`, `{"name":"b","url":1}`, `{"name":7}`, `{}`, `null`, `[]`,
		`{"name":"b","name":"c"}`, `{"name":"b","paused":1}`,
		`{"name":"b","require":"=="}`, `{"name":"b","data":"` + strings.Repeat("x", protocol.MaxShardData) + `"}`,
		`{"name":"b"` + strings.Repeat(" ", maxSyncItem) + `}`,
	} {
		_, err := readSyncInput(strings.NewReader("{\"name\":\"a\"}\n"+bad), "")
		require.ErrorContains(t, err, "line 2", "%.40s", bad)
		_, err = readSyncInput(strings.NewReader("[{\"name\":\"a\"},\n"+bad+"]"), "")
		require.ErrorContains(t, err, "line 2", "%.40s", bad)
	}
}

// Each edit of a plan, and the list after it, is within the limits.
func TestSyncStaysWithinLimits(t *testing.T) {
	type items func(k int) spec.NameItem
	sized := func(prefix string, size func(k int) int) items {
		return func(k int) spec.NameItem {
			return spec.NameItem{Name: fmt.Sprint(prefix, k), Data: []byte(strings.Repeat("1", size(k)))}
		}
	}
	ruled := func(rule func(k int) string) items {
		return func(k int) spec.NameItem { return spec.NameItem{Name: fmt.Sprint(k), Require: rule(k)} }
	}
	none, old := func(int) int { return 0 }, ruled(func(k int) string { return fmt.Sprint("old=", k%64) })
	for name, c := range map[string]struct {
		n               int
		from, to        items
		paused, refused bool
	}{
		"a full list is replaced": {n: sharding.MaxShards, from: sized("a", none), to: sized("b", none)},
		"all are paused":          {n: 20_000, from: old, to: old, paused: true},
		"the data changes sides": {
			n: 8000, from: sized("", func(k int) int { return k / 4000 * 4096 }),
			to: sized("", func(k int) int { return (1 - k/4000) * 4096 }),
		},
		"all rules are renamed": {
			n: 20_000, from: old, to: ruled(func(k int) string { return fmt.Sprint("new=", k%64) }),
		},
		"all rules are mixed": {
			n: 20_000, from: old, to: ruled(func(k int) string { return fmt.Sprint("new=", k/64%64) }), refused: true,
		},
		"too many rules": {
			n: 65, from: old, to: ruled(func(k int) string { return fmt.Sprint("new=", k) }), refused: true,
		},
		"too much data": {n: 4096, from: old, to: sized("", func(int) int { return 4096 }), refused: true},
	} {
		list, present := spec.NamesView{Total: c.n, MaxNames: c.n}, map[string]spec.NameItem{}
		var wanted []syncItem
		for k := range c.n {
			it := c.from(k)
			list.Shards = append(list.Shards, spec.NameView{NameItem: it})
			wanted = append(wanted, syncItem{NameItem: c.to(k), Paused: &c.paused})
			list.Bytes, present[it.Name] = list.Bytes+len(it.Name)+len(it.Data), it
		}
		edits, _, err := planSync(list, wanted)
		require.Equal(t, c.refused, err != nil, "%s: %v", name, err)
		for _, e := range edits {
			numbers, size := len(present), 0
			for _, gone := range e.Delete {
				delete(present, gone)
			}
			require.NoError(t, e.Check(nil), name)
			require.LessOrEqual(t, len(e.Edit.Names()), protocol.MaxEditNames, name)
			for _, put := range e.Edit.Put {
				it := spec.NameItem{Name: put.Name, Data: put.Data, Require: put.Require}
				if present[it.Name].Name == "" {
					numbers++
				}
				present[it.Name], size = it, size+it.Size()
			}
			require.LessOrEqual(t, numbers, sharding.MaxShards, name)
			require.LessOrEqual(t, size, protocol.MaxEditBytes, name)
			require.LessOrEqual(t, len(e.Put)+len(e.Delete), protocol.MaxEditNames, name)
			bytes, rules := 0, map[string]bool{"": true}
			for _, it := range present {
				bytes, rules[it.Require] = bytes+len(it.Name)+len(it.Data), true
			}
			require.LessOrEqual(t, bytes, protocol.MaxNameBytes, name)
			require.LessOrEqual(t, len(rules)-1, protocol.MaxSelectors, name)
		}
		require.Len(t, present, c.n, name)
		for k := 0; !c.refused && k < c.n; k++ {
			require.Equal(t, wanted[k].Size(), present[wanted[k].Name].Size(), name)
			require.Equal(t, wanted[k].Require, present[wanted[k].Name].Require, name)
		}
	}
}
