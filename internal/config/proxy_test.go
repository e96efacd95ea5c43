package config

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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
