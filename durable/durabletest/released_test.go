package durabletest_test

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

// Commit e9a7720 wrote these rows of offices. Office a has sent 1, 2 and 3 to b, which has applied 1 and 3, and x to
// "never", which has applied it. It has handled no answer, and has an open effect and an alarm. Office "never" has an
// alarm for the year 9999, and c has the record of a request with the key k.
func TestReleasedRows(t *testing.T) {
	var old struct {
		EffectKey string
		Rows      map[string][]sharding.Row
	}
	b, err := os.ReadFile("testdata/e9a7720.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &old))
	p := &post{}
	s := durabletest.New(t, p.kind())
	for id, rows := range old.Rows {
		s.Write("office", id, rows...)
	}
	do(t, s, postTo, "a", letters{"b", []string{"4"}})
	_, err = letter.Ask(durable.WithKey(t.Context(), "k"), s, offices.Ref("c"), "keyed")
	require.NoError(t, err)
	s.Advance(24 * time.Hour)

	assert.Equal(t, []string{"1", "3", "2", "4"}, officeOf(s, "b").Got)
	assert.ElementsMatch(t, []string{"1", "2", "3", "4", "x", "y"}, officeOf(s, "a").Answers)
	assert.Equal(t, 1, officeOf(s, "a").Rung)
	assert.Equal(t, office{Got: []string{"x"}}, officeOf(s, "never"))
	assert.Equal(t, []string{"keyed"}, officeOf(s, "c").Got)
	assert.Equal(t, []string{old.EffectKey}, p.keys)
}
