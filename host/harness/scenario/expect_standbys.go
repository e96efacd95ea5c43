package scenario

import (
	"context"
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/base/tomldoc"
)

// standbyMoves reads the standby moves of a plan in their order.
func (p *parser) standbyMoves(path string, v any) judge {
	return p.standbys(path, v, lab.CheckMoves, "[SHARD, FROM, TO]", 2)
}

// standbyHomes reads the standbys that an allocate names, in their order.
func (p *parser) standbyHomes(path string, v any) judge {
	return p.standbys(path, v, lab.CheckHomes, "[SHARD, NODE]", 1)
}

// standbys reads a list in which each element is a shard and so many nodes.
func (p *parser) standbys(path string, v any, check lab.Check, form string, nodes int) judge {
	list, ok := p.list(path, v)
	if !ok {
		return nil
	}
	want, right := make([]lab.Move, len(list)), make([]string, len(list))
	for i, e := range list {
		at := tomldoc.Index(path, i)
		parts, _ := e.([]any)
		if len(parts) != 1+nodes {
			p.fail(at, "want %s, got %s", form, tomldoc.Describe(e))
			return nil
		}
		m := &want[i]
		if m.Shard, ok = p.world.shard(tomldoc.Index(at, 0), parts[0]); !ok {
			return nil
		}
		for k, name := range []*string{&m.From, &m.To}[2-nodes:] {
			at := tomldoc.Index(at, 1+k)
			if *name, ok = p.text(at, parts[1+k]); !ok || !p.world.isNode(at, *name) {
				return nil
			}
		}
		right[i] = m.String()
	}
	return func(_ context.Context, o *outcome) error {
		if slices.Equal(o.answer.Standbys, want) {
			return nil
		}
		return o.fault(check, "standbys: "+orNone(right), "unexpected standbys")
	}
}
