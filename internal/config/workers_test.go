package config

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func loadWorkerType(keys string, kinds ...string) (*Config, error) {
	data := "raft.bootstrap_expect = 3\n[[type]]\nname = 'poller'\nentity = 'worker'\n" + keys
	return Load(Options{Hostname: host, Data: []byte(data), Entities: kinds})
}

func TestWorkerTypeDefaults(t *testing.T) {
	c, err := loadWorkerType("load.metrics = ['cost']")
	require.NoError(t, err)
	assert.Equal(t, "builtin:leastshard", c.Types[0].Strategy)
	assert.Equal(t, 10*time.Second, c.Types[0].Worker.Lease)
	for _, warning := range c.Warnings() {
		assert.NotContains(t, warning, "poller")
	}
	back, err := Load(Options{Data: []byte(c.Show()), Hostname: host})
	require.NoError(t, err)
	assert.Equal(t, c.Types, back.Types)

	c, err = loadWorkerType("strategy = 'builtin:hash'")
	require.NoError(t, err)
	assert.Equal(t, "builtin:hash", c.Types[0].Strategy)

	c, err = loadWorkerType("standby = 1\npersistence = 'embedded'", EntityWorker)
	require.NoError(t, err, "a program's own kind")
	assert.Equal(t, "builtin:hash", c.Types[0].Strategy)
	_, err = loadWorkerType("worker.expect = 3", EntityWorker)
	assert.ErrorContains(t, err, "worker.expect")
}

func TestBadWorkerKeys(t *testing.T) {
	for key, value := range map[string]string{
		"worker.lease": "'500ms'", "worker.timeout": "'0s'", "worker.expect": "4097", "worker.max_shards": "20_001",
		"worker.start_rate": "'5'", "worker.keep_for": "'2h'", "persistence": "'embedded'", "standby": "1",
		"key_separator": "':'", "role": "'gpu'", "url": "'http://127.0.0.1/'", "colocate_with": "'other'",
		"load.url": "'http://127.0.0.1/load'", "max_entities": "5",
	} {
		_, err := loadWorkerType("load.metrics = ['cost']\n" + key + " = " + value)
		var errs Errors
		if assert.ErrorAs(t, err, &errs, key) && assert.Len(t, errs, 1, key) {
			assert.Equal(t, "type.poller."+key, errs[0].Key)
		}
	}
}

func TestWorkerKeyWithoutItsPrefix(t *testing.T) {
	for _, key := range workerKeys {
		_, err := loadWorkerType(strings.TrimPrefix(key.name, "worker.") + " = " + key.example)
		assert.ErrorContains(t, err, `did you mean "`+key.name)
	}
}

func TestStartInterval(t *testing.T) {
	for rate, want := range map[string]time.Duration{
		"5/s": 200 * time.Millisecond, "0.5/s": 2 * time.Second, "10 / m": 6 * time.Second, "1/h": time.Hour,
		"": 0, "0/s": 0, "0,5/s": 0, "-1/s": 0, "5/d": 0, "1e3/s": 0,
	} {
		assert.Equal(t, want, StartInterval(rate), rate)
	}
}

func TestWorkScope(t *testing.T) {
	const named = " for 0123456789abcdef0123 as pollers"
	scope, _, err := cutScope("allow work types=a,b" + named)
	require.NoError(t, err)
	assert.Equal(t, &Scope{Types: []string{"a", "b"}, Work: true}, scope)
	for _, bad := range []string{"allow work", "allow work types=a prefix=b"} {
		_, _, err := cutScope(bad + named)
		assert.ErrorIs(t, err, errScope, bad)
	}
}
