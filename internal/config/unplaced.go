package config

import (
	"fmt"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// unplaced warns of types that no layer has given a strategy, where more nodes than this one are meant: the default of
// such a type moves far more than it must, and nobody has chosen it. A follower is placed by its leading type.
func (l *loader) unplaced() (out []string) {
	if c := l.config; len(c.Gossip.Join) == 0 && c.Raft.BootstrapExpect < 2 {
		return nil
	}
	for i, t := range l.config.Types {
		if _, set := l.set[tomldoc.Index("type", i)+".strategy"]; !set && t.ColocateWith == "" &&
			t.Strategy == DefaultType().Strategy {
			out = append(out, fmt.Sprintf("type.%s.strategy is not set, which means builtin:hash: "+
				"most shards move each time a node comes or goes, and their entities stop; "+
				"builtin:leastshard moves as few as it can", t.Name))
		}
	}
	return out
}
