package node

import (
	"crypto/ed25519"
	"crypto/sha256"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/strategies"
)

func newSigner(t *testing.T) (ed25519.PrivateKey, string) {
	t.Helper()
	file, public, err := trust.NewKeyFile()
	require.NoError(t, err)
	key, err := trust.ParseKeyFile(file)
	require.NoError(t, err)
	return key, public.String()
}

func signed(key ed25519.PrivateKey, wasm []byte) trust.Signature {
	return trust.Sign(key, sha256.Sum256(wasm))
}

func untrusted(t *testing.T, err error, words string) {
	t.Helper()
	assert.Equal(t, problem.Untrusted, kindOf(err), "%v", err)
	assert.ErrorContains(t, err, words)
}

// A pin is enforced whichever way a strategy comes: by the file at the start, by a file that changes, by a swap and
// as a shadow; on the node that is asked and on the leader.
func TestPinIsEnforcedWhicheverWay(t *testing.T) { bubble.Test(t, testPinIsEnforcedWhicheverWay) }

func testPinIsEnforcedWhicheverWay(t *testing.T) {
	f := newFleetWithBuiltins(t)
	one, two := variant(t, 1), variant(t, 2)
	c, path := f.filed("a", two)
	c.Types[0].Digest = sumText(one)
	_, err := f.tryStart(c)
	var refused *trust.Refusal
	require.ErrorAs(t, err, &refused)
	assert.True(t, IsConfig(err))
	var hint interface{ Hint() string }
	require.ErrorAs(t, err, &hint)
	assert.Contains(t, hint.Hint(), "change digest in node.toml")
	c = f.config("a")
	c.Types[0].Strategy, c.Types[0].Digest = "builtin:hash", sumText(one)
	_, err = f.tryStart(c)
	require.ErrorAs(t, err, &refused, "a pin holds for built-in strategies too")

	c.Types[0].Strategy = path
	put(t, path, one)
	a := f.start(c)
	a.awaitDigest(t, sumText(one)) // before b, whose file names another one
	b := f.start(f.config("b"))
	f.settled()
	require.Equal(t, a.cfg.Name, f.leader().cfg.Name)

	put(t, path, two)
	require.Eventually(t, func() bool { return a.changes(t, swap.FileRefused) == 1 }, patience, poll)
	a.awaitLog(t, "does not match the pinned digest")
	for _, m := range []*member{a, b} { // b's file pins nothing: the leader's does
		for _, shadow := range []bool{false, true} {
			_, err := m.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Module: two, Shadow: shadow})
			untrusted(t, err, "type ledger on node a")
			_, hex, _ := strategies.Builtin("hash")
			d, err := digest.Parse("sha256:" + hex)
			require.NoError(t, err)
			_, err = m.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Digest: &d, Shadow: shadow})
			untrusted(t, err, "type ledger on node a")
		}
	}
	assert.Equal(t, sumText(one), b.view(t).Digest)
	// The module that is pinned may have other limits.
	fuel := uint64(20_000_000)
	v, err := b.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Limits: &httpapi.Limits{Fuel: &fuel}})
	require.NoError(t, err)
	assert.Equal(t, fuel, v.Fuel.Limit)
}

// What came in before a pin was set is neither promoted nor rolled back to.
func TestPinBindsPromoteAndRollback(t *testing.T) {
	bubble.Test(t, testPinBindsPromoteAndRollback)
}

func testPinBindsPromoteAndRollback(t *testing.T) {
	f := newFleet(t)
	one, two, three := variant(t, 1), variant(t, 2), variant(t, 3)
	c, _ := f.filed("a", one)
	a := f.start(c)
	f.settled()
	a.awaitDigest(t, sumText(one))
	a.add(t, accountOn(0), 1)
	require.Eventually(t, func() bool { return a.view(t).Worked }, patience, poll)
	_, err := a.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Module: two})
	require.NoError(t, err)
	_, err = a.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Module: three, Shadow: true})
	require.NoError(t, err)
	require.NoError(t, a.Reload(again(a, func(c *Config) { c.Types[0].Digest = sumText(two) })))
	a.awaitLog(t, `keys=type.ledger.digest`)
	_, err = a.admin.Promote(t.Context(), spec.ChangeBody{Type: "ledger"})
	untrusted(t, err, sumText(three))
	_, err = a.admin.Rollback(t.Context(), spec.ChangeBody{Type: "ledger"})
	untrusted(t, err, sumText(one))
	v := a.view(t)
	assert.Equal(t, sumText(two), v.Digest)
	if assert.NotNil(t, v.Shadow) {
		assert.Equal(t, spec.ShadowMissing, v.Shadow.State, "a shadow that is forbidden does not run")
	}
}

// A leader whose file forbids the module that is in force does not run it: hash gives homes, nothing moves, and the
// log says so loudly.
func TestLeaderThatMayNotRunTheStrategy(t *testing.T) {
	bubble.Test(t, testLeaderThatMayNotRunTheStrategy)
}

func testLeaderThatMayNotRunTheStrategy(t *testing.T) {
	f := newFleet(t)
	one, two := variant(t, 1), variant(t, 2)
	c, _ := f.filed("a", one)
	a := f.start(c)
	f.settled()
	a.awaitDigest(t, sumText(one))
	a.add(t, accountOn(0), 1)
	require.NoError(t, a.Reload(again(a, func(c *Config) { c.Types[0].Digest = sumText(two) })))
	a.awaitLog(t, "event=strategy_forbidden")
	assert.Equal(t, spec.StrategyMissing, a.view(t).State)
	a.add(t, accountOn(1), 1)
	e, err := a.admin.Explain(t.Context(), "ledger", 1)
	require.NoError(t, err)
	assert.Equal(t, "missing", e.Verdict)
	require.NoError(t, a.Reload(a.cfg))
	require.Eventually(t, func() bool { return a.view(t).State == spec.StrategyActive }, patience, poll)
	a.add(t, accountOn(2), 1)
	e, err = a.admin.Explain(t.Context(), "ledger", 2)
	require.NoError(t, err)
	assert.Equal(t, "ok", e.Verdict)
}

// Where signing_keys are set, a module needs a signature by one of them: beside the file, in the request, or as the
// cluster keeps it.
func TestSignaturesAreEnforced(t *testing.T) { bubble.Test(t, testSignaturesAreEnforced) }

func testSignaturesAreEnforced(t *testing.T) {
	f := newFleetWithBuiltins(t)
	one, two, three := variant(t, 1), variant(t, 2), variant(t, 3)
	key, public := newSigner(t)
	next, nextPublic := newSigner(t)
	stranger, _ := newSigner(t)
	sign := func(path string, s trust.Signature) {
		t.Helper()
		put(t, path+modules.SignatureSuffix, []byte(s.String()+"\n"))
	}
	var paths []string
	for _, name := range []string{"a", "b"} {
		c, path := f.filed(name, one)
		c.Types[0].SigningKeys = []string{public, nextPublic}
		if name == "a" {
			var refused *trust.Refusal
			_, err := f.tryStart(c)
			require.ErrorAs(t, err, &refused)
			assert.Equal(t, trust.Unsigned, refused.Reason)
		}
		sign(path, signed(key, one))
		f.start(c)
		paths = append(paths, path)
	}
	f.settled()
	a, b := f.all()[0], f.all()[1]
	a.awaitDigest(t, sumText(one))
	require.Eventually(t, func() bool { return a.view(t).State == spec.StrategyActive }, patience, poll)

	send := func(wasm []byte, by ...trust.Signature) error {
		_, err := b.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Module: wasm, Signatures: by})
		return err
	}
	half := signed(key, two)
	clear(half[32:])
	untrusted(t, send(two), "has no signature")
	untrusted(t, send(two, signed(stranger, two)), "no valid signature")
	untrusted(t, send(two, signed(key, one)), "no valid signature")
	untrusted(t, send(two, half), "no valid signature")
	require.NoError(t, send(two, signed(next, two)))
	a.awaitDigest(t, sumText(two))
	assert.Equal(
		t,
		[]trust.Signature{signed(next, two)},
		a.modules.Signatures(sha256.Sum256(two)),
		"the leader keeps it",
	)

	// Built-in strategies are part of the program.
	_, hex, _ := strategies.Builtin("hash")
	d, err := digest.Parse("sha256:" + hex)
	require.NoError(t, err)
	_, err = b.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Digest: &d})
	require.NoError(t, err)
	// What the cluster has with its signature needs none again; on a leader that has lost it, it comes from the others.
	require.NoError(t, os.Remove(a.dir.Path("modules", digest.Of(two).Hex()+modules.SignatureSuffix)))
	require.Empty(t, a.modules.Signatures(sha256.Sum256(two)))
	known := digest.Of(two)
	_, err = b.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Digest: &known})
	require.NoError(t, err)
	require.Equal(t, "a", f.leader().cfg.Name)
	require.NotEmpty(t, a.modules.Signatures(sha256.Sum256(two)))

	// A file that comes before its signature is refused, and taken with it.
	put(t, paths[1], three)
	require.Eventually(t, func() bool { return b.changes(t, swap.FileRefused) == 1 }, patience, poll)
	put(t, paths[1]+modules.SignatureSuffix, []byte("no signature"))
	require.Eventually(t, func() bool { return b.changes(t, swap.FileRefused) == 2 }, patience, poll)
	sign(paths[1], signed(key, three))
	a.awaitDigest(t, sumText(three))
	assert.Equal(t, []trust.Signature{signed(key, three)}, a.modules.Signatures(sha256.Sum256(three)))

	// Keys are changed without a swap: the same module is signed anew, then the old key is taken out.
	sign(paths[1], signed(next, three))
	require.Eventually(t, func() bool { return len(a.modules.Signatures(sha256.Sum256(three))) == 2 }, patience, poll)
	require.NoError(t, a.Reload(again(a, func(c *Config) { c.Types[0].SigningKeys = []string{nextPublic} })))
	a.awaitLog(t, "keys=type.ledger.signing_keys")
	assert.Equal(t, spec.StrategyActive, a.view(t).State)
	old := digest.Of(one)
	_, err = a.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Digest: &old})
	untrusted(t, err, "no valid signature")
	assert.False(t, a.log.contains("strategy_forbidden"))
}

// A server that has the log and not the signatures does not take a strategy for forbidden before it has asked the
// others.
func TestSignaturesAreFetched(t *testing.T) { bubble.Test(t, testSignaturesAreFetched) }

func testSignaturesAreFetched(t *testing.T) {
	f := newFleet(t)
	one := variant(t, 1)
	key, public := newSigner(t)
	c, path := f.filed("a", one)
	c.Types[0].SigningKeys = []string{public}
	put(t, path+modules.SignatureSuffix, []byte(signed(key, one).String()))
	f.start(c)
	d := f.config("b")
	d.Types[0].Strategy, d.Types[0].SigningKeys = sumText(one), []string{public}
	b := f.start(d)
	f.settled()
	require.Eventually(t, func() bool { return b.modules.Has(sha256.Sum256(one)) }, patience, poll)
	require.Eventually(t, func() bool { return len(b.modules.Signatures(sha256.Sum256(one))) > 0 }, patience, poll)
	assert.False(t, b.log.contains("strategy_forbidden"))
}
