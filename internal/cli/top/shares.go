package top

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
)

var resources = []struct {
	name  string
	share func(Node) *spec.FairShareView
}{
	{"traffic", func(n Node) *spec.FairShareView { return n.RateShare }},
	{"bytes", func(n Node) *spec.FairShareView { return n.BytesShare }},
}

func isHot(s *spec.FairShareView) bool { return s != nil && s.Hot }

// percent marks a hot share with "!", for terminals without colour.
func percent(s *spec.FairShareView) string {
	switch {
	case s == nil || s.Percent == nil:
		return "-"
	case s.Hot:
		return fmt.Sprintf("%d!", *s.Percent)
	}
	return fmt.Sprint(*s.Percent)
}

// hotNodes names the hottest node for each resource, since the table may be scrolled away from it.
func hotNodes(nodes []Node) (lines []string) {
	for _, r := range resources {
		hot := slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return !isHot(r.share(n)) })
		if len(hot) == 0 {
			continue
		}
		load := func(n Node) uint64 { return orZero(r.share(n).Percent) }
		worst := slices.MaxFunc(hot, func(a, b Node) int { return cmp.Compare(load(a), load(b)) })
		text := fmt.Sprintf("hot: node %s has %d%% of its fair share of %s", worst.Node, load(worst), r.name)
		if len(hot) > 1 {
			text += fmt.Sprintf(" (%d nodes are hot)", len(hot))
		}
		lines = append(lines, text)
	}
	return lines
}
