package config

import (
	"strings"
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
		"require":     func(c *Config) { c.Types[0].Require = "region eu" },
		"raft.voters": func(c *Config) { c.Raft.Voters = "not spot" },
		"standby":     func(c *Config) { c.Types[0].Require, c.Types[0].Standby = "atleast 2 (!spot)", 1 },
		"prefer":      func(c *Config) { c.Types[0].Prefer = []string{""} },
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
	for _, c := range []*Config{loaded, Resolve(loaded, nil), Resolve(written, nil)} {
		assert.Equal(t, "z1", c.Zone)
		assert.Equal(t, map[string]string{"site": "eu\u200b", "rack": "7"}, c.Tags)
		assert.Len(t, c.Warnings(), 3)
	}
	assert.Equal(t, " 7", written.Tags["rack"])
}

func TestKeysAndColocationAreChecked(t *testing.T) {
	check := func(change func(customer, order *Type)) error {
		c := Default()
		c.Name, c.Types = "a", []Type{DefaultType(), DefaultType()}
		customer, order := &c.Types[0], &c.Types[1]
		customer.Name, customer.Entity, customer.Shards = "customer", "counter", 6
		order.Name, order.Entity, order.Shards = "order", "counter", 24
		order.KeySeparator, order.ColocateWith = ":", "customer"
		change(customer, order)
		return c.Validate(nil)
	}
	assert.NoError(t, check(func(_, _ *Type) {}))
	for _, separator := range []string{"\n", "\xff", "123456789"} {
		assert.ErrorContains(t, check(func(_, o *Type) { o.KeySeparator = separator }), "key_separator")
	}
	for name, spoil := range map[string]func(customer, order *Type){
		"unknown":     func(_, o *Type) { o.ColocateWith = "customers" },
		"itself":      func(_, o *Type) { o.ColocateWith = "order" },
		"cycle":       func(c, _ *Type) { c.ColocateWith = "order" },
		"fewer":       func(_, o *Type) { o.Shards = 3 },
		"three times": func(_, o *Type) { o.Shards = 18 },
		"persistence": func(c, _ *Type) { c.Persistence = PersistMemory },
	} {
		assert.ErrorContains(t, check(spoil), "colocate_with", name)
	}
}

func TestTagKeysOfKubernetes(t *testing.T) {
	const key = "karpenter.sh/capacity-type"
	for name, o := range map[string]Options{
		"file":        {Data: []byte("[tags]\n'" + key + "' = 'spot'")},
		"variable":    {Env: []string{`DROVER_TAGS={ "` + key + `" = "spot" }`}},
		"flag":        {Set: []string{"tags." + key + "=spot"}},
		"quoted flag": {Set: []string{`tags."` + key + `"=spot`}},
	} {
		o.Set = append(o.Set, "name=a")
		c, err := Load(o)
		if assert.NoError(t, err, name) {
			assert.Equal(t, map[string]string{key: "spot"}, c.Tags, name)
		}
	}
	for _, bad := range []string{"a/b/c", "/b", "a/", "a/b c"} {
		_, err := Load(Options{Data: []byte("name = 'a'\n[tags]\n'" + bad + "' = 'x'")})
		assert.Error(t, err, bad)
	}
	for _, o := range []Options{
		{Data: []byte("[tags]\n" + key + " = 'spot'")},
		{Data: []byte("[tags]\nnode.pool = 'spot'")},
		{Env: []string{`DROVER_TAGS={ ` + key + ` = "spot" }`}},
	} {
		_, err := Load(o)
		assert.ErrorContains(t, err, `"`+key+`" = `, "the error shows the quotes")
	}
}

func TestAFollowerWithAWeakerRequireGetsAWarning(t *testing.T) {
	for own, warns := range map[string]bool{"": false, "ssd, region = eu": false, "ssd": true} {
		file := "name = 'a'\n[[type]]\nname = 't'\nentity = 'kv'\nrequire = 'region=eu'\n" +
			"[[type]]\nname = 'f'\nentity = 'kv'\ncolocate_with = 't'\nrequire = '" + own + "'"
		c, err := Load(Options{Data: []byte(file)})
		require.NoError(t, err)
		assert.Equal(t, warns, strings.Contains(strings.Join(c.Warnings(), ""), "region=eu"), own)
	}
}
