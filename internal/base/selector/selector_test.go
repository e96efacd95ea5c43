package selector

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var frankfurt = Labels{Name: "a", Zone: "fra", Tags: map[string]string{"region": "eu", "ssd": "", "a.io/b": "c"}}

func TestMatches(t *testing.T) {
	for text, want := range map[string]bool{
		"": true, "region=eu": true, "region == eu": true, "region=us": false, "region!=us": true, "region!=eu": false,
		"zone in (ams, fra)": true, "zone notin (ams,fra)": false, "zone notin(ams)": true, "name=a": true,
		"a.io/b=c": true, "!a.io/b": false,
		"ssd": true, "!ssd": false, "region=eu, zone=ams": false, " region=eu , !tier ": true,
		"tier": false, "tier!=spot": false, "tier notin (spot)": false, // only !key matches a missing key
	} {
		s, err := Parse(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, s.Matches(frankfurt), text)
	}
}

func TestParseRefuses(t *testing.T) {
	for _, text := range []string{
		"=eu", "region=", "region=eu,", ",", "region eu", "region=eu zone=a", "zone in a", "zone in ()", "zone in (a",
		"!zone=a", "a>1", "a=b;c=d", "a=b&&c=d", `a="b"`, "a=\x00", "a=b=c", "region:eu", "a/b/c", "/b", "a/=b",
		strings.Repeat("k", MaxLength+1),
	} {
		_, err := Parse(text)
		assert.Error(t, err, text)
	}
	_, err := ParseRules("", []string{"zone=a", " "})
	assert.Error(t, err)
}

func TestRank(t *testing.T) {
	r, err := ParseRules("", []string{"zone=ams", "region=eu"})
	require.NoError(t, err)
	nodes := []Labels{{Name: "x"}, frankfurt, {Name: "y"}, frankfurt}
	assert.Equal(t, 2, r.Rank(nodes[0]))
	assert.Equal(t, []Labels{frankfurt, frankfurt}, MostPreferred(nodes, r.Rank))
	assert.Len(t, MostPreferred(nodes, Rules{}.Rank), len(nodes))
}

// The canonical form is what the log keeps, so it must read back as the same selector.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"a=b,!c", "a notin (b, c), d", "in in (in)", "a in (b)", "atleast 2 (!a,b),c"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := ParseRequire(text); err == nil {
			again, err := ParseRequire(s.String())
			require.NoError(t, err)
			require.Equal(t, s, again)
		}
	})
}
