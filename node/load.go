package node

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/loadpoll"
	"github.com/droverhq/drover/sharding"
)

// Load has the present values of the metrics that a type declares in load.metrics. See [Options.Load].
type Load struct {
	// Node has the figures that describe the whole node, by metric.
	Node map[string]float64
	// Keys has the figures of each entity, by its ID and then by metric. An entity that is left out has 0.
	Keys map[string]map[string]float64
}

// LoadFunc reports a type's load on this node. It is called every 2 seconds, never concurrently, and has 10 seconds.
// The node reads the maps after it has returned, so nothing may change them. After an error the last values count for
// 15 seconds, and are unknown from then on.
type LoadFunc func(context.Context) (Load, error)

// checkLoadSources requires that each type with metrics has one source for them.
func checkLoadSources(cfg *Config, funcs map[string]LoadFunc, kinds []string) error {
	for name := range funcs {
		if t, _ := cfg.Type(name); len(t.Load.Metrics) == 0 || t.Load.URL != "" || config.IsWorker(t.Entity, kinds) {
			return fmt.Errorf("node.Options.Load has a function for %q: declare that type with load.metrics and "+
				"without load.url, or remove the function", name)
		}
	}
	for _, t := range cfg.Types {
		if config.LacksLoadURL(cfg, &t, kinds) && funcs[t.Name] == nil {
			return fmt.Errorf("type.%s.load.metrics has no source: set load.url, or add a function to "+
				"node.Options.Load", t.Name)
		}
	}
	return nil
}

// openLoadPolls creates a poller for each hosted type that declares metrics.
func (n *Node) openLoadPolls(_ context.Context, s *startup) error {
	for i, t := range n.cfg.Types {
		if len(t.Load.Metrics) == 0 || !s.types[i].Info.Hosts {
			continue
		}
		source := loadpoll.Get(t.Load.URL, n.opts.platform.network.Dial)
		if report := n.opts.Load[t.Name]; report != nil {
			source = func(ctx context.Context) (loadpoll.Reply, error) {
				load, err := report(ctx)
				return loadpoll.Reply{Node: load.Node, Keys: load.Keys}, err
			}
		}
		poller := &loadpoll.Poller{
			Type: sharding.TypeName(t.Name), Metrics: t.Load.Metrics, Source: source, Shards: n.data, Logger: n.log,
		}
		if p := n.proxies[t.Name]; p != nil {
			poller.Served = p.Served
		}
		n.pollers = append(n.pollers, poller)
	}
	return nil
}

// loadWarnings names the types whose metrics this node cannot measure.
func (n *Node) loadWarnings() (warnings []string) {
	for _, p := range n.pollers {
		if err := p.Problem(); err != nil {
			warnings = append(warnings, fmt.Sprintf("the metrics of type %s cannot be measured: %v", p.Type, err))
		}
	}
	return warnings
}
