package node

import (
	"crypto/ed25519"
	"encoding/base64"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/strategies"
)

// earlier gives a cluster of one node that runs builtin:leastshard as an earlier release built it: here another
// module, which that node takes for it.
func earlier(t *testing.T) (f *fleet, a *member, old digest.Digest) {
	t.Helper()
	f = newFleetWithBuiltins(t)
	module := variant(t, 1)
	old, err := digest.Parse(sumText(module))
	require.NoError(t, err)
	c := f.config("a")
	c.Types[0].Strategy = "builtin:leastshard"
	a = f.start(c)
	f.settled()
	moves := uint32(100) // what it took a file without moves_per_pass for
	swap := httpapi.SwapRequest{Type: "ledger", Module: module, Source: "builtin:leastshard"}
	swap.Limits = &httpapi.Limits{MovesPerPass: &moves}
	_, err = a.admin.Swap(t.Context(), swap)
	require.NoError(t, err)
	require.NoError(t, f.stop(a))
	require.NoError(t, os.RemoveAll(filepath.Join(a.cfg.DataDir, builtinsFile)), "the earlier release has written none")
	f.builtinName = func(d [32]byte) (string, bool) {
		if d == old {
			return "leastshard", true
		}
		return strategies.NameOf(d)
	}
	return f, a, old
}

// A type that the file gives builtin:NAME comes to run it as the present release has it, on activation: the cluster's
// own state names the module of an earlier one.
func TestUpgradeBringsTheNewBuiltin(t *testing.T) {
	bubble.Test(t, testUpgradeBringsTheNewBuiltin)
}

func testUpgradeBringsTheNewBuiltin(t *testing.T) {
	f, a, _ := earlier(t)
	a = f.start(again(a, func(*Config) {}))
	f.settled()
	a.activated(t)
	_, digest, _ := strategies.Builtin("leastshard")
	v := a.awaitDigest(t, "sha256:"+digest)
	assert.Equal(t, "builtin:leastshard", v.Source)
	assert.Empty(t, v.Drift)
}

// Who goes back to the earlier module after the upgrade keeps it: a restart brings no node's own again.
func TestRollbackOfAnUpgradeLasts(t *testing.T) { bubble.Test(t, testRollbackOfAnUpgradeLasts) }

func testRollbackOfAnUpgradeLasts(t *testing.T) {
	f, a, old := earlier(t)
	a = f.start(again(a, func(*Config) {}))
	f.settled()
	a.activated(t)
	_, digest, _ := strategies.Builtin("leastshard")
	a.awaitDigest(t, "sha256:"+digest)
	module := variant(t, 1)
	swap := httpapi.SwapRequest{Type: "ledger", Module: module, Source: "builtin:leastshard"}
	_, err := a.admin.Swap(t.Context(), swap)
	require.NoError(t, err)
	require.NoError(t, f.stop(a))
	a = f.start(again(a, func(*Config) {}))
	f.settled()
	a.awaitLog(t, "event=strategy_drift")
	assert.Equal(t, old.String(), a.view(t).Digest)
}

// What is pinned stays as it is, and needs no signature: neither digest nor signing_keys ends an upgrade.
func TestUpgradeKeepsAPinnedBuiltin(t *testing.T) {
	bubble.Test(t, testUpgradeKeepsAPinnedBuiltin)
}

func testUpgradeKeepsAPinnedBuiltin(t *testing.T) {
	f, a, old := earlier(t)
	a = f.start(again(a, func(c *Config) { c.Types[0].Digest = old.String() }))
	f.settled()
	v := a.view(t)
	assert.Equal(t, old.String(), v.Digest)
	assert.Empty(t, v.Drift)
	require.NoError(t, f.stop(a))

	key, _, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	a.forgetPreviousConfig(t) // as in the data_dir of an earlier release
	a = f.start(again(a, func(c *Config) {
		c.Types[0].Digest, c.Types[0].SigningKeys = "", []string{base64.StdEncoding.EncodeToString(key)}
		// The file differs in more than the module: that is shown, and the one in force goes on.
		c.Types[0].Config = map[string]any{"threshold": int64(4)}
	}))
	f.settled()
	a.awaitLog(t, "event=strategy_drift")
	v = a.view(t)
	assert.Equal(t, old.String(), v.Digest)
	assert.NotEqual(t, spec.StrategyMissing, v.State, "it is allowed without a signature")
}

// A new cluster keeps the pin of a built-in strategy as the first release built it, and says what to do about it.
func TestPinOfTheFirstRelease(t *testing.T) { bubble.Test(t, testPinOfTheFirstRelease) }

func testPinOfTheFirstRelease(t *testing.T) {
	const pin = "sha256:8b97ff4367f536258a6e28a7882b49c476db872955c1b324f7313905c4c09d60"
	f := newFleet(t)
	c := f.config("a")
	c.Types[0].Strategy, c.Types[0].Digest = "builtin:leastshard", pin
	a := f.start(c)
	f.settled()
	a.awaitLog(t, "drover strategy swap TYPE builtin:leastshard")
	assert.Equal(t, pin, a.view(t).Digest)
}
