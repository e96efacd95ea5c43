package wasmstrip

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func vector(s string) string { return string(binary.AppendUvarint(nil, uint64(len(s)))) + s }

func section(id byte, name string, size int) string {
	return string([]byte{id}) + vector(vector(name)+strings.Repeat("x", size))
}

func TestFit(t *testing.T) {
	code, names := section(10, ".debug_lookalike", 200), section(0, "name", 20)
	small := header + code + names
	debug := header + section(0, ".debug_info", 500) + code + section(0, ".debug_str", 500) + names
	assert.Equal(t, small, string(Fit([]byte(debug), len(small))))
	assert.Equal(t, small, string(Fit([]byte(debug), len(debug)-1)))

	for name, c := range map[string]struct {
		wasm  string
		limit int
	}{
		"within the limit":    {debug, len(debug)},
		"too large even then": {debug, len(small) - 1},
		"truncated":           {debug[:len(debug)-1], len(small)},
		"a stray byte":        {debug + "\x00", len(small) + 1},
		"not a module":        {"x" + debug[1:], len(small)},
		"above MaxBytes":      {small + section(0, ".debug_info", MaxBytes), len(small)},
	} {
		assert.Len(t, Fit([]byte(c.wasm), c.limit), len(c.wasm), name)
	}
}

func FuzzFit(f *testing.F) {
	f.Add(section(0, ".debug_info", 30)+section(1, "", 3), 20)
	f.Fuzz(func(t *testing.T, sections string, limit int) {
		wasm := []byte(header + sections)
		got := Fit(wasm, limit)
		require.Equal(t, header+sections, string(wasm))
		if string(got) != string(wasm) {
			require.LessOrEqual(t, len(got), limit)
			require.Equal(t, got, Fit(got, len(got)-1))
		}
	})
}
