package scenario_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/strategies/leastshard"
)

const threeZones = `
nodes = [{name = "a", zone = "z1"}, {name = "b", zone = "z2"}, {name = "c", zone = "z3"}, {name = "d", zone = "z3"}]
shards = 12
op = "play"
rounds = 20
workload = {preset = "zipf", standby = 1}
`

func TestRulesAndExpectationsOfEveryRound(t *testing.T) {
	for name, c := range map[string]struct{ text, fails string }{
		"require holds through a crash and a reshard": {text: `require = "zone!=z3"
			events = [{round = 5, kind = "reshard"}, {round = 9, kind = "crash", node = "a"}]
			expect = {never_holds = ["c", "d"], counts = {b = 24}}`},
		"require moves what is there": {text: `require = "zone!=z3"
			even = true
			expect = {never_owns = ["c", "d"], counts = {a = 6, b = 6}}`},
		"prefer fails over in order": {text: `prefer = ["zone=z1", "zone=z2"]
			require = "name!=d"
			events = [{round = 5, kind = "drain", node = "a"}]
			expect = {never_owns = ["c"], counts = {b = 12}}`},
		"a standby is a replica": {fails: "never_holds", text: `prefer = ["zone=z1"]
			expect = {empty = ["c", "d"], never_owns = ["c", "d"], never_holds = ["c", "d"]}`},
		"an earlier round counts": {fails: "never_owns", text: `events = [{round = 5, kind = "drain", node = "c"}]
			expect = {empty = ["c"], never_owns = ["c"]}`},
	} {
		t.Run(name, func(t *testing.T) {
			all, err := scenario.Parse("rules.toml", []byte(threeZones+c.text))
			require.NoError(t, err)
			r, err := all[0].Run(t.Context(), lab.Native("leastshard", leastshard.Strategy{}))
			require.NoError(t, err)
			failed := ""
			for _, f := range r.Failures {
				failed += f.Expect
			}
			assert.Equal(t, c.fails, failed, "%v", r.Failures)
		})
	}
	_, err := scenario.Parse("rules.toml", []byte(threeZones+`prefer = ["zone z1"]`), scenario.ToPlay)
	assert.ErrorContains(t, err, "prefer[0]")
}
