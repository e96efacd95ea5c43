package config

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLabelsAndRulesAreChecked(t *testing.T) {
	valid := func() *Config {
		c := Default()
		c.Name, c.Zone, c.Tags = "a", "z1", map[string]string{"site": "Frankfurt am Main"}
		typ := DefaultType()
		typ.Name, typ.Entity, typ.Require, typ.Prefer = "t", "counter", "region=eu", []string{"zone in (a, b)"}
		c.Types = []Type{typ}
		return c
	}
	assert.NoError(t, valid().Validate(nil))
	for key, spoil := range map[string]func(*Config){
		"zone":      func(c *Config) { c.Zone = "z1 " },
		"tags.site": func(c *Config) { c.Tags["site"] = "eu\u200b" },
		"require":   func(c *Config) { c.Types[0].Require = "region eu" },
		"prefer":    func(c *Config) { c.Types[0].Prefer = []string{""} },
	} {
		c := valid()
		spoil(c)
		assert.ErrorContains(t, c.Validate(nil), key)
	}
}
