package workerapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const identity = `{"name":"w1","id":"0123456789abcdef"`

func parse(text []byte) (*Call, error) {
	c := &Call{}
	if err := json.Unmarshal(text, c); err != nil {
		return nil, err
	}
	return c, c.Validate()
}

// badFields has, for what follows a valid identity, a word of its error.
var badFields = map[string]string{
	`"name":""`:    "name",
	`"name":"a b"`: "name",
	`"name":"a\n"`: "name",
	`"name":"` + strings.Repeat("a", 254) + `"`: "name",
	`"id":"short"`:                                "id",
	`"seen":-1`:                                   "seen",
	`"state":"up"`:                                "state",
	`"state":"gone","busy":[[1,1]]`:               "stop them first",
	`"address":"\u001b[2J"`:                       "address",
	`"zone":"\u202e"`:                             "zone",
	`"capacity":1000001`:                          "capacity",
	`"tags":{"":"a"}`:                             "key",
	`"tags":{"a":"\n"}`:                           "tag",
	`"running":[[1]]`:                             "epoch",
	`"running":[[1,2,3]]`:                         "epoch",
	`"running":[[1,2.5]]`:                         "epoch",
	`"running":[null]`:                            "epoch",
	`"running":[[1,0]]`:                           "not a grant",
	`"running":[[4294967297,1]]`:                  "not a grant",
	`"running":[[1,9007199254740992]]`:            "not a grant",
	`"running":[[1,1]],"failed":[[1,1]]`:          "twice",
	`"digest":"a","running":[[1,1]]`:              "digest",
	`"digest":"a","state":"leaving"`:              "digest",
	`"digest":"` + strings.Repeat("a", 65) + `"`:  "digest",
	`"running":[[1,1]],"load":{"a":[]}`:           "one for each",
	`"unmeasured":{"a":[]}`:                       "indexes",
	`"load":{"a":[]},"unmeasured":{"a":[0]}`:      "indexes",
	`"load":{"a":[],"b":[],"c":[],"d":[],"e":[]}`: "at most 4",
	`"error":"` + strings.Repeat("a", 1025) + `"`: "shorten",
}

func TestBadCallsNameTheirFault(t *testing.T) {
	for fields, want := range badFields {
		_, err := parse([]byte(identity + "," + fields + "}"))
		assert.ErrorContains(t, err, want, fields)
	}
}

func TestLargestCallFits(t *testing.T) {
	long := strings.Repeat("a", MaxName)
	c := &Call{
		Name: long, ID: long[:64], Address: long, Zone: long, Tags: map[string]string{}, Load: map[string][]float64{},
		Error: strings.Repeat("\x00", MaxReason), Unhealthy: strings.Repeat("<", MaxReason),
	}
	for n := range MaxTags {
		c.Tags[fmt.Sprintf("%016d", n)] = long[:16]
	}
	for i := range uint64(MaxShards) {
		c.Running, c.Busy = append(c.Running, Grant{80_000 + i, MaxEpoch}), append(c.Busy, Grant{60_000 + i, MaxEpoch})
		for m := range MaxMetrics {
			c.Load[long[:60+m]] = append(c.Load[long[:60+m]], 0.000012345678901234567)
		}
	}
	text, err := json.Marshal(c)
	require.NoError(t, err)
	assert.Less(t, len(text), MaxCall)
	read, err := parse(text)
	require.NoError(t, err)
	assert.Equal(t, c, read)
	c.Failed = []Grant{{1, 1}}
	assert.ErrorContains(t, c.Validate(), "at most 40000")
}

// The leader cannot decode an array of any length, and the other calls of the batch would fail with this one.
func TestLoadWithADigestIsBounded(t *testing.T) {
	c, err := parse([]byte(identity + `,"digest":"a"}`))
	require.NoError(t, err)
	c.Load = map[string][]float64{"cost": make([]float64, MaxGrants)}
	assert.NoError(t, c.Validate())
	c.Load["cost"] = append(c.Load["cost"], 0)
	assert.ErrorContains(t, c.Validate(), "at most 40000")
}

// A call that is valid on one node must be readable, and valid, on the leader. Otherwise it would fail its whole batch.
func FuzzCall(f *testing.F) {
	f.Add([]byte(identity + `,"running":[[3, 12]],"load":{"a":[-1e308]},"error":"\ud800","tags":{"a":"é"}}`))
	f.Add([]byte(identity + ",\"unhealthy\":\"\xff\",\"load\":{\"a\":null}}"))
	for fields := range badFields {
		f.Add([]byte(identity + "," + fields + "}"))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		c, err := parse(text)
		if err != nil {
			return
		}
		relayed, err := cbor.Marshal(c)
		require.NoError(t, err)
		read := &Call{}
		require.NoError(t, cbor.Unmarshal(relayed, read))
		require.NoError(t, read.Validate())
	})
}
