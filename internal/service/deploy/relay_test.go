package deploy

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/service/contract"
)

// A relay must tell null from absent, and an empty text from none.
func TestRelayEncodingLosesNothing(t *testing.T) {
	type exchange struct {
		Entity contract.Entity
		Result contract.Result
	}
	want := exchange{
		contract.Entity{ID: "\xff", State: json.RawMessage(`{"a": "<"}`), Collections: map[string]*contract.Collection{
			"c": {Entries: []contract.Item{{Key: "k", Value: json.RawMessage("1")}}, Ranges: []contract.KeyRange{{}}},
		}},
		contract.Result{
			Need: []contract.Need{{Collection: "c", KeyRange: contract.KeyRange{From: "a"}, Limit: 1}},
			Turns: []contract.Outcome{{Failed: new("")}, {
				Reply: json.RawMessage("null"), Alarms: map[string]*contract.Alarm{"cancelled": nil},
				Writes: []contract.Write{{Key: "deleted"}, {Key: "null", Value: json.RawMessage("null")}},
			}},
		},
	}
	body, err := relayEncoding.Marshal(want)
	require.NoError(t, err)
	var got exchange
	require.NoError(t, relayDecoding.Unmarshal(body, &got))
	assert.Equal(t, want, got)
}
