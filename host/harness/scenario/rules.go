package scenario

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/base/tomldoc"
)

// withRules reads the keys require and prefer into a cluster.
func (w *world) withRules(c *lab.Cluster) *lab.Cluster {
	isSelector := func(path string, v any, parse func(string) (selector.Selector, error)) (string, bool) {
		text, ok := w.p.text(path, v)
		if _, err := parse(text); ok && err != nil {
			w.p.fail(path, "%v", err)
			return "", false
		}
		return text, ok
	}
	if v, given := w.value("require"); given {
		text, _ := isSelector(w.paths["require"], v, selector.ParseRequire)
		c.Require(text)
	}
	v, given := w.value("prefer")
	if !given {
		return c
	}
	list, _ := w.p.list(w.paths["prefer"], v)
	var texts []string
	for i, e := range list {
		if text, ok := isSelector(tomldoc.Index(w.paths["prefer"], i), e, selector.Parse); ok {
			texts = append(texts, text)
		}
	}
	if _, err := selector.ParsePrefer(texts); err != nil {
		w.p.fail(w.paths["prefer"], "%v", err)
		return c
	}
	return c.Prefer(texts...)
}

// never reads the nodes that own no shard in any round of a step, or with standbys have no replica at all.
func never(standbys bool) func(*parser, string, any) judge {
	what := "shard"
	if standbys {
		what = "shard or standby"
	}
	return func(p *parser, path string, v any) judge {
		names, ok := p.world.nodeNames(path, v)
		if !ok {
			return nil
		}
		return about(func(o *outcome, s *spread) error {
			for _, name := range names {
				if when := o.firstOn(s, name, standbys); when != "" {
					return o.fault(lab.CheckOwners, fmt.Sprintf("never a %s on %s", what, name), "%s %s has a %s", when,
						name, what)
				}
			}
			return nil
		})
	}
}

// firstOn says when a node first has a shard, or also a standby. It is empty if it never has.
func (o *outcome) firstOn(s *spread, name string, standbys bool) string {
	if o.run != nil {
		round, held := o.run.FirstOn(name)
		if standbys {
			round = held
		}
		if round > 0 {
			return fmt.Sprintf("in round %d", round)
		}
		return ""
	}
	n := s.s.NodeIndex(name)
	hasStandby := n >= 0 && slices.Contains(slices.Concat(s.s.Standby, s.s.Standby2), uint32(n))
	if s.counts[name] > 0 || standbys && hasStandby {
		return o.when()
	}
	return ""
}
