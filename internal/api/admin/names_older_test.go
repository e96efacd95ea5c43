package admin

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
)

// A leader of v0.10.0 gets the puts that it got before, and none whose load it would drop.
func TestPutsForAnOlderLeader(t *testing.T) {
	for put, want := range map[string]error{
		`{"name":"a","data":1,"require":""}`:                nil,
		`{"name":"a","data":1,"require":"","load":null}`:    nil,
		`{"name":"a","data":1}`:                             errOlderLeader,
		`{"name":"a","data":1,"require":"","load":{"m":0}}`: errLoadUnderOlderLeader,
	} {
		var r spec.EditRequest
		require.NoError(t, json.Unmarshal([]byte(`{"put":[`+put+`]}`), &r))
		require.NoError(t, r.Check(nil))
		assert.Equal(t, want, checkForOlderLeader(r), put)
	}
}
