package host_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/internal/wasmbin"
	"github.com/droverhq/drover/pluginapi"
	examples "github.com/droverhq/drover/plugins-examples"
)

// linked is the smallest policy with the smallest search.
func linked(t *testing.T) []byte {
	return host.Link(fixture(t, "search/policy"), fixture(t, "search/search"))
}

func TestLinkReplacesTheSearch(t *testing.T) {
	policy := fixture(t, "search/policy")
	require.True(t, host.NeedsSearch(policy))
	require.False(t, host.HasSearch(policy))
	require.True(t, host.HasSearch(linked(t)))
	require.Equal(t, linked(t), host.Link(host.Link(policy, []byte("another")), fixture(t, "search/search")))
	require.False(t, host.NeedsSearch(fixture(t, "admission/ok")))
}

func TestASearchIsAdmittedLikeAnyModule(t *testing.T) {
	policy, search := fixture(t, "search/policy"), fixture(t, "search/search")
	with := func(name string) []byte { return host.Link(policy, fixture(t, "admission/"+name)) }
	for says, c := range map[string]struct {
		wasm []byte
		rule host.Rule
	}{
		"no search":                        {policy, host.RuleSearch},
		"2 sections":                       {append(linked(t), linked(t)[len(policy):]...), host.RuleSearch},
		"the search: the file is empty":    {host.Link(policy, nil), host.RuleNotWasm},
		"the search: ":                     {with("feature-simd"), host.RuleSIMD},
		"the search: there is no export":   {with("ok"), host.RuleExportBuffer},
		"there is no export drover_terms":  {host.Link(fixture(t, "admission/ok"), search), host.RuleExportTerms},
		"drover.price exists only for a s": {host.Link(search, search), host.RuleImport},
	} {
		rep := check(t, c.wasm)
		require.False(t, rep.OK, says)
		require.Equal(t, c.rule, rep.Findings[0].Rule, says)
		require.Contains(t, rep.Findings[0].Message, says)
	}
	require.Contains(t, check(t, policy).Findings[0].Fix, "drover strategy link")

	_, err := runtimeFor(t, host.Compiler).Load(t.Context(), linked(t), host.Limits{MemoryPages: 1}, nil)
	require.ErrorContains(t, err, "the search: 2 pages of memory")
}

// Both guests use fuel for each byte of their inputs. So this figure changes with the derivation of those inputs, which
// must not change: records would no longer replay.
const linkedFuel = 1275

func TestPolicyAndSearchShareTheirFuel(t *testing.T) {
	in, err := pluginapi.DecodeInput(everything(pluginapi.OpRebalance))
	require.NoError(t, err)
	for _, e := range engines {
		call := func(fuel int64) *host.Record {
			s := load(t, e, linked(t), host.Limits{Fuel: fuel})
			return s.Call(t.Context(), pluginapi.OpRebalance, &in.Snapshot, nil, 0).Record
		}
		rec := call(linkedFuel)
		require.Equal(t, host.VerdictOK, rec.Verdict, rec.Error)
		require.EqualValues(t, linkedFuel, *rec.Fuel)
		require.EqualValues(t, 2, rec.Pages)
		require.Equal(t, []host.LogLine{{Message: "terms"}, {Message: "moves"}}, rec.Log)

		again, err := load(t, e, linked(t), host.Limits{}).Replay(t.Context(), rec.Input, 0)
		require.NoError(t, err)
		require.Equal(t, []any{rec.Output, rec.Fuel}, []any{again.Record.Output, again.Record.Fuel})

		for fuel := int64(linkedFuel - 150); fuel < linkedFuel; fuel++ { // it runs out in either module
			rec := call(fuel)
			require.Equal(t, host.VerdictFuel, rec.Verdict, fuel)
			require.Equal(t, fuel, *rec.Fuel)
		}
	}
}

func TestAPriceCanFailTheCall(t *testing.T) {
	s := load(t, host.Compiler, linked(t), host.Limits{Fuel: 100_000})
	require.ErrorContains(t, allocate(s).Err, "all 100000 units are used")
	_, err := s.Goal(t.Context(), cluster(8, 16))
	require.ErrorIs(t, err, host.ErrTrap)
	require.NotContains(t, err.Error(), "the search")
	require.NoError(t, rebalance(s).Err)

	s = load(t, host.Compiler, linked(t), host.Limits{Fuel: 1 << 40})
	res := s.Call(t.Context(), pluginapi.OpAllocate, cluster(8, 16), []uint32{0}, 20*time.Millisecond)
	require.ErrorIs(t, res.Err, host.ErrBudget)
}

func TestProfileOfAPolicyHasItsSearch(t *testing.T) {
	for op, verdict := range map[pluginapi.Op]host.Verdict{
		pluginapi.OpRebalance: host.VerdictOK, pluginapi.OpAllocate: host.VerdictFuel,
	} {
		limits := host.Limits{Fuel: 100_000, Budget: time.Minute}
		res, samples, err := host.Profile(t.Context(), linked(t), limits, op, cluster(8, 16), []uint32{0})
		require.NoError(t, err)
		require.Equal(t, verdict, res.Record.Verdict)
		var sum int64
		var stacks []string
		for _, s := range samples {
			var names []string
			for _, f := range s.Stack {
				names = append(names, f.Name)
			}
			sum, stacks = sum+s.Fuel, append(stacks, strings.Join(names, " < "))
		}
		require.Equal(t, *res.Record.Fuel, sum)
		require.Equal(t, []string{"func[2]", "func[3]", "(search)", "func[4] < (search)"}, stacks)
	}
}

func TestAStrategyThatIsNoPolicyHasNoTerms(t *testing.T) {
	terms, err := load(t, host.Compiler, fixture(t, "admission/ok"), host.Limits{}).Terms(t.Context(), cluster(2, 4))
	require.NoError(t, err)
	require.Nil(t, terms)
}

// An edited policy shares the code of its search with the one before, even if that has been closed.
func TestAnEditCompilesOnlyTheTerms(t *testing.T) {
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		if l.Name != "c" {
			return
		}
		rt, err := host.NewRuntime(t.Context(), host.Options{})
		require.NoError(t, err)
		defer func() { require.NoError(t, rt.Close(t.Context())) }()
		timeToLoad := func(wasm []byte) time.Duration {
			began := time.Now()
			s, err := rt.Load(t.Context(), wasm, host.Limits{}, nil)
			took := time.Since(began)
			require.NoError(t, err)
			require.NoError(t, s.Close(t.Context()))
			return took
		}
		first, edited := buildPolicies(t, l), buildTemplate(t, l)
		require.Len(t, wasmbin.CustomSections(edited, "drover.search"), 1)
		before, after := timeToLoad(first), timeToLoad(edited)
		t.Logf("%s, and %s after an edit", before, after)
		require.Less(t, after, before/5)
	})
}
