package config

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestProxyKeys(t *testing.T) {
	problems := func(change func(*Type), kinds ...string) (paths []string) {
		c, typ := Default(), DefaultType()
		typ.Name, typ.Entity, typ.URL = "doc", EntityProxy, "http://127.0.0.1:1234/"
		typ.Proxy.Listen, typ.Proxy.Key = "0.0.0.0:8000", "path:/{key}"
		change(&typ)
		c.Name, c.Types = "a", []Type{typ}
		for _, f := range c.validate(append(kinds, "counter")) {
			paths = append(paths, f.path)
		}
		return paths
	}
	assert.Empty(t, problems(func(*Type) {}))
	assert.Empty(t, problems(func(t *Type) { t.URL, t.Role = "", "other" }), "a node that only forwards")
	assert.Empty(t, problems(func(t *Type) { t.URL, t.Proxy = "", Proxy{} }, EntityProxy), "a program's own kind")
	for key, changes := range map[string][]func(*Type){
		"url": {func(t *Type) { t.URL = "" }, func(t *Type) { t.URL += "app" }},
		"proxy.listen": {
			func(t *Type) { t.Proxy.Listen = "" },
			func(t *Type) { t.Proxy.Listen = "0.0.0.0:1234" },
			func(t *Type) { t.Proxy.Listen = Default().HTTP.Address },
			func(t *Type) { t.Entity, t.URL, t.Proxy.Key = "counter", "", "" },
		},
		"proxy.forget": {
			func(t *Type) { t.Proxy.Release, t.Proxy.Forget = "/release", "forget" },
			func(t *Type) { t.Proxy.Release, t.Proxy.Forget = "/release", "/release" },
			func(t *Type) { t.Proxy.Forget = "/forget" },
		},
		"proxy.key":             {func(t *Type) { t.Proxy.Key = "" }},
		"proxy.health":          {func(t *Type) { t.Proxy.Health = "healthz" }},
		"proxy.release":         {func(t *Type) { t.Proxy.Release = "http://127.0.0.1/" }},
		"proxy.release_after":   {func(t *Type) { t.Proxy.ReleaseAfter = 5 * time.Second }},
		"proxy.max_connections": {func(t *Type) { t.Proxy.MaxConnections = 0 }},
		"persistence":           {func(t *Type) { t.Persistence = PersistPostgres }},
		"standby":               {func(t *Type) { t.Standby = 1 }},
		"history":               {func(t *Type) { t.History = time.Hour }},
	} {
		for _, change := range changes {
			assert.Equal(t, []string{"type[0]." + key}, problems(change))
		}
	}
}

func TestProxyKeyIsARuleOrAList(t *testing.T) {
	load := func(value string, o Options) (*Config, error) {
		o.Hostname, o.Data = host, []byte(`[[type]]
			name = "doc"
			entity = "proxy"
			url = "http://127.0.0.1:1234"
			proxy.listen = "127.0.0.1:8000"
			proxy.key = `+value)
		return Load(o)
	}
	// What nodes compare. A single rule is reported as by v0.7.0.
	for shared, values := range map[string][]string{
		"path:/docs/{key}":       {`"path:/docs/{key}"`, `["path:/docs/{key}"]`},
		`["query:a", "query:b"]`: {`["query:a", "query:b"]`, `"query:a, query:b"`},
		`["query:b", "query:a"]`: {`["query:b", "query:a"]`},
	} {
		check := func(c *Config, err error) {
			require.NoError(t, err)
			assert.Equal(t, shared, Shared(c, false)["type.doc.proxy.key"].Value)
			back, err := Load(Options{Data: []byte(c.Show()), Hostname: host})
			require.NoError(t, err)
			assert.Equal(t, Shared(c, false), Shared(back, false))
		}
		for _, value := range values {
			check(load(value, Options{}))
			for _, text := range []string{value, strings.Trim(value, `"`)} {
				check(load(`"host"`, Options{Set: []string{"type.doc.proxy.key=" + text}}))
				check(load(`"host"`, Options{Env: []string{"DROVER_TYPE_DOC_PROXY_KEY=" + text}}))
			}
		}
	}
	for _, value := range []string{`[]`, `7`, `["query:a", 7]`, `["query:a", "path:/a"]`, `["host", "query:a"]`} {
		_, err := load(value, Options{})
		require.ErrorContains(t, err, "proxy.key", value)
		assert.Equal(t, 1, strings.Count(err.Error(), "proxy.key"), err)
	}
}
