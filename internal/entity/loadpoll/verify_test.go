package loadpoll

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

func measureFor(t *testing.T, p *Poller, from, to time.Duration, body string) (s sums) {
	reply, err := parse([]byte(body))
	require.NoError(t, err, body)
	for at := from; at <= to; at += interval {
		s = p.measure(reply, time.Unix(1000, 0).Add(at))
	}
	return s
}

func TestLostLoadIsNamed(t *testing.T) {
	type shards = map[sharding.ShardID]float64
	for body, want := range map[string]struct {
		why    string
		shards shards
	}{
		`{"keys": {"a b": {"m": 5}}}`:                      {"", shards{3: 5}},
		`{"keys": {"a%20b": {"m": 5}, "1%": {"m": 1}}}`:    {"", shards{3: 5, 2: 1}},
		`{"keys": {"a b": {"m": 5.4}, "c": {"m": 0.1}}}`:   {"", shards{3: 5.4, 1: 0.1}},
		`{"keys": {"a b": {"m": 0}}}`:                      {"", shards{3: 0}},
		`{"node": {"m": 7}}`:                               {"", nil},
		`{"keys": {"room:a b": {"m": 5}}}`:                 {`it has "room:a b", and clients use "a b"`, nil},
		`{"key": {"a b": {"m": 1}}, "node": {"heap": 1}}`:  {`under "key"`, nil},
		`{"node": {"m": 7}, "build": {"git": {"id": 2}}}`:  {"", nil},
		`{"keys": {"A B": {"m": 5}, "idle": {"m": 0}}}`:    {`it has "A B"`, nil},
		`{"keys": {"a b": {"m": 1}, "gone": {"m": 9}}}`:    {"", shards{3: 1, 4: 9}},
		`{"keys": {"a b": {}, "c": {}, "idle": {"m": 1}}}`: {"2 of the 3 keys", shards{4: 1}},
		`{"keys": {}}`:                                   {"JavaScript Map", shards{}},
		`{"keys": {"a b": {"m": 0.054}}}`:                {"", shards{3: 0.054}},
		`{"node": {"m": 0.3}}`:                           {"smaller unit", nil},
		`{"keys": {"a b": {"m": 5}, "a b": {"m": 5}}}`:   {"more than once", shards{3: 5}},
		`{"keys": {"a b": {"m": 5}, "a%20b": {"m": 5}}}`: {"more than once", shards{3: 5}},
	} {
		p := newPoller(nil)
		p.Served = func() map[string]bool { return map[string]bool{"a b": true, "idle": false} }
		s := measureFor(t, p, 0, suspectFor, body)
		assert.Equal(t, want.shards, s.readings[0].Shards, body)
		if want.why == "" {
			assert.NoError(t, s.missing, body)
		} else {
			assert.ErrorContains(t, s.missing, want.why, body)
		}
	}
}

// A server that several nodes share reports the keys of all, and need not report one without load.
func TestASharedServerMayLeaveOutAKey(t *testing.T) {
	p := newPoller(nil)
	p.Served = func() map[string]bool { return map[string]bool{"a": true, "bb": true, "unknown": true} }
	s := measureFor(t, p, 0, time.Minute, `{"keys": {"a": {"m": 1}, "bb": {"m": 1}, "other": {"m": 9}}}`)
	assert.NoError(t, s.missing)
	assert.NotEmpty(t, s.readings[0].Shards)
}

func TestAServerMayLeaveOutKeysWithoutLoad(t *testing.T) {
	p, used := newPoller(nil), false
	p.Served = func() map[string]bool { return map[string]bool{"a": used} }
	assert.NoError(t, measureFor(t, p, 0, time.Hour, `{"keys": {}}`).missing, "nobody uses the key")
	used = true
	assert.NoError(t, measureFor(t, p, 0, suspectFor-interval, `{"keys": {}}`).missing)
	assert.NoError(t, measureFor(t, p, suspectFor, suspectFor, `{"keys": {"a": {"m": 1}}}`).missing)
	assert.NoError(t, measureFor(t, p, time.Minute, emptyFor, `{"keys": {}}`).missing)
	assert.Error(t, measureFor(t, p, emptyFor, 2*emptyFor, `{"keys": {}}`).missing)
}

func TestAnIdleMetricIsNotTooSmall(t *testing.T) {
	p := newPoller(nil)
	measureFor(t, p, 0, 0, `{"keys": {"a": {"m": 5400}}}`)
	assert.NoError(t, measureFor(t, p, interval, time.Hour, `{"keys": {"a": {"m": 0.4}}}`).missing)
}
