package node

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/strategies"
)

func TestARestoreActivatesSwappedStrategies(t *testing.T) {
	active := func(t *testing.T, m *member) protocol.StrategySpec {
		status, err := m.strategies.Of(t.Context(), "kv")
		require.NoError(t, err)
		return status.Spec
	}
	builtin, _, _ := strategies.Builtin("rendezvous")
	module := append(bytes.Clone(builtin), 0, 2, 1, 'x') // a custom section makes it the user's own
	files := func(c *Config) { c.Types[0].Strategy = "builtin:hash" }
	var file bytes.Buffer
	var swapped protocol.StrategySpec
	bubble.Test(t, func(t *testing.T) {
		_, nodes := inRegions(t, files, "eu")
		m, limits := nodes[0], &swap.Limits{MaxFailures: new(uint32(7))}
		m.put(t, "x", 10)
		_, _, err := m.strategies.Swap(t.Context(),
			swap.Request{Type: "kv", Module: module, Source: "policy.wasm", Limits: limits})
		require.NoError(t, err)
		swapped = active(t, m)
		require.NoError(t, m.backups.Backup(t.Context(), &file, true))
	})
	restore := func(t *testing.T, change func(*Config)) (*member, error) {
		_, nodes := inRegions(t, func(c *Config) { files(c); change(c) }, "eu")
		return nodes[0], nodes[0].api(t).Restore(t.Context(), bytes.NewReader(file.Bytes()))
	}
	bubble.Run(t, "with the old files", func(t *testing.T) {
		m, err := restore(t, func(*Config) {})
		require.NoError(t, err)
		assert.Equal(t, swapped, active(t, m))
	})
	bubble.Run(t, "another strategy in the files stays", func(t *testing.T) {
		m, err := restore(t, func(c *Config) { c.Types[0].Strategy = "builtin:rendezvous" })
		require.NoError(t, err)
		assert.Equal(t, "builtin:rendezvous", active(t, m).Source)
	})
	bubble.Run(t, "an untrusted module refuses the restore", func(t *testing.T) {
		public := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
		key := base64.StdEncoding.EncodeToString(public)
		_, err := restore(t, func(c *Config) { c.Types[0].SigningKeys = []string{key} })
		require.ErrorContains(t, err, "policy.wasm")
	})
}
