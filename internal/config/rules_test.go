package config

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRulesAreChecked(t *testing.T) {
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
		"require": func(c *Config) { c.Types[0].Require = "region eu" },
		"prefer":  func(c *Config) { c.Types[0].Prefer = []string{""} },
	} {
		c := valid()
		spoil(c)
		assert.ErrorContains(t, c.Validate(nil), key)
	}
}

func TestLabelsThatLookAlikeAreReported(t *testing.T) {
	loaded, err := Load(Options{Data: []byte("name = 'a'\nzone = 'z1 '\n[tags]\nsite = \"eu\\u200b\"\nrack = ' 7'")})
	require.NoError(t, err)
	written := Default()
	written.Zone, written.Tags = "z1 ", map[string]string{"site": "eu\u200b", "rack": " 7"}
	for _, c := range []*Config{loaded, Resolve(loaded), Resolve(written)} {
		assert.Equal(t, "z1", c.Zone)
		assert.Equal(t, map[string]string{"site": "eu\u200b", "rack": "7"}, c.Tags)
		assert.Len(t, c.Warnings(), 3)
	}
	assert.Equal(t, " 7", written.Tags["rack"])
}
