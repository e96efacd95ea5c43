package policy

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"

	"github.com/droverhq/drover/pluginapi"
)

// explain says why a shard with a breach should leave its node. kept are the rules that it breaks at its target too.
func (t *state) explain(shard, breach, kept uint32) string {
	switch mended := breach &^ kept; {
	case breach >= required:
		i := bits.TrailingZeros32(t.brokenRules(shard, int(t.at[shard])) / required)
		return "its node breaks " + pluginapi.TermRequire.Label(t.Require[i].Name, i)
	case breach >= overLimit:
		worst, _, _ := t.ceiling(breach, int(t.at[shard]))
		return "its node is over " + t.limits[maxLoads-1-bits.TrailingZeros32(worst)%maxLoads].label
	case mended > noShare:
		i := bits.LeadingZeros32(mended) - bits.LeadingZeros32(overLimit) - 1
		if i < len(t.Spread) {
			return "its group is uneven under " + pluginapi.TermSpread.Label(t.Spread[i].Name, i)
		}
		i -= len(t.Spread)
		return "another node meets " + pluginapi.TermPrefer.Label(t.Prefer[i].Name, i)
	case breach > 0:
		return "its node has no share"
	}
	return "balance"
}

// explainWait names the first requirement among some rules that leaves no candidate, or returns "".
func (t *state) explainWait(rules uint32) string {
	for i := 0; i < len(t.Require) && len(t.kinds) > 0; i++ {
		bit := required << i
		if rules&bit == 0 || t.isPlaceable(rules&(bit<<1-1)) {
			continue
		}
		reason := "no candidate meets " + pluginapi.TermRequire.Label(t.Require[i].Name, i)
		if t.isPlaceable(bit) {
			reason += " and the earlier rules"
		}
		return reason
	}
	return ""
}

func (t *state) hardLabels() string {
	var labels []string
	for r := range t.limits {
		if t.limits[r].bit&t.hard != 0 {
			labels = append(labels, t.limits[r].label)
		}
	}
	return strings.Join(labels, " and ")
}

// explainNoRoom names the hard limits for which a shard waits, or returns "".
func (t *state) explainNoRoom() string {
	switch {
	case slices.ContainsFunc(t.s.Candidates, func(n int) bool { return t.fails[n]&closed != 0 }):
		return "nodes have stopped reporting the figures of a hard limit"
	case t.hard == 0 || len(t.s.Candidates) == 0:
		return ""
	}
	return "no permitted node has room under " + t.hardLabels()
}

// explainWaits gives a reason to each shard that Require or a hard limit leaves without an owner. order has indexes of
// shards, and those with the same rules are neighbours in it.
func (t *state) explainWaits(homes *pluginapi.Homes, shards []uint32, order []int) {
	rules, reason, noRoom := uint32(0), "", t.explainNoRoom()
	for _, i := range order {
		if homes.Nodes[i] != pluginapi.NoTarget {
			continue
		}
		if own := t.rulesOf(shards[i]) &^ (required - 1); own != rules {
			rules, reason = own, t.explainWait(own)
		}
		if reason == "" {
			homes.Reason = noRoom // for the log
		}
		if reason != "" || noRoom != "" {
			setReason(homes, i, cmp.Or(reason, noRoom))
		}
	}
}

func setReason(homes *pluginapi.Homes, i int, reason string) {
	if homes.Reasons == nil {
		homes.Reasons = make([]string, len(homes.Nodes))
	}
	homes.Reasons[i] = reason
}
