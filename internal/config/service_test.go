package config

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestServiceKeys(t *testing.T) {
	const http, local = "entity = 'http'\n", "url = 'http://127.0.0.1:9000/'\n"
	for keys, want := range map[string]string{
		http + local: "",
		http + "url = 'https://a.invalid'\nservice.secret_file = 's'":                "",
		http + "url = 'http://a.invalid'\nservice.insecure = true":                   "",
		"entity = 'wasm'\nservice.module = 'sha256:" + strings.Repeat("A", 64) + "'": "",

		http + "url = 'http://a.invalid'\nservice.secret_file = 's'": "url: a.invalid is not loopback: use https",
		http + "url = 'https://a.invalid'":                           "url: a.invalid is not loopback: set service.sec",
		http + "url = 'http://u:p@localhost'":                        "url: has a user or password",
		http + "url = 'localhost:9000'":                              "url: not a URL",
		http + local + "service.allow = ['http://a.invalid']":        "service.allow[0]: a.invalid is not loopback",
		http + local + "service.allow = ['http://localhost/v2']":     "service.allow[0]: not an origin",
		http + local + "service.calls = 0":                           "service.calls: 0 is out of range",
		http + local + "service.module = 'a.wasm'":                   `service.module: entity = "http" runs no module`,
		"entity = 'wasm'":                                            "service.module: not set",
		"entity = 'wasm'\nservice.module = 'sha256:0'":               `service.module: "sha256:0" is neither`,
		"entity = 'kv'\n" + local:                                    "url: applies only to",
		"entity = 'kv'\n[type.service]\ncalls = 2":                   "service.calls: applies only to",
	} {
		c, err := Load(Options{Data: []byte("[[type]]\nname = 'a'\n" + keys), Hostname: host})
		if want != "" {
			require.ErrorContains(t, err, "type.a."+want, keys)
			require.Len(t, err, 1, keys)
			continue
		}
		require.NoError(t, err, keys)
		require.Equal(t, strings.Contains(keys, "insecure"), len(c.Warnings()) > 0, keys)
		require.Equal(t, c.Types, load(t, c.Show()).Types, keys)
	}
}

func TestServiceKeysFromEveryLayer(t *testing.T) {
	c, err := Load(Options{Data: []byte(Sample()), Hostname: host,
		Env: []string{"DROVER_TYPE_COUNTER_SERVICE_TIMEOUT=1s"},
		Set: []string{"type.counter.entity=http", "type.counter.url=http://[::1]:1", "type.counter.service.calls=9"}})
	require.NoError(t, err)
	require.Equal(t, time.Second, c.Types[0].Service.Timeout)
	require.Equal(t, 9, c.Types[0].Service.Calls)
}

// Programs that are older than services may have a kind of such a name, and types without the new field.
func TestOwnKindNamedLikeAService(t *testing.T) {
	c := load(t, Sample())
	c.Types[0].Entity, c.Types[0].Service = "http", Service{}
	require.NoError(t, c.Validate([]string{"http"}))
	c.Types[0].URL = "http://127.0.0.1:9000/"
	require.ErrorContains(t, c.Validate([]string{"http"}), `its own kind "http"`)
}
