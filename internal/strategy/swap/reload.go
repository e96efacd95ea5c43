package swap

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/config"
)

// reloadable are the keys of a [[type]] that take effect while the node runs.
var reloadable = map[string]bool{
	"strategy": true, "config": true, "digest": true, "signing_keys": true, "on_finding": true, "allow_findings": true,
	"fuel": true, "budget": true, "memory": true, "max_failures": true, "moves_per_pass": true,
}

// clusterWide are the keys of a [[type]] whose first value the cluster keeps. A restart does not change that.
var clusterWide = map[string]bool{
	"indexes": true, "feeds": true, "require": true, "prefer": true, "colocate_with": true,
}

// reload takes the entries of a configuration that was read again.
func (w *files) reload(cfg *config.Config) {
	var restart, set []string
	for _, c := range w.s.cfg.File.Changed(cfg) {
		if c.Key == "sharding.lease_ttl" || c.Key == "tags" { // the node handles these
			continue
		}
		if c.IsInlineSecret() { // applied by package secrets
			continue
		}
		switch {
		case c.Type != "" && clusterWide[c.Leaf]:
			set = append(set, c.Key)
		case c.Type == "" || !reloadable[c.Leaf]:
			restart = append(restart, c.Key)
		}
	}
	taken := []string{}
	for _, c := range w.s.cfg.File.With(w.entries()).Changed(cfg) {
		if reloadable[c.Leaf] && c.Type != "" {
			taken = append(taken, c.Key)
		}
	}
	for _, f := range w.types {
		if entry, ok := cfg.Type(f.entry.Name); ok {
			before := f.entry
			f.reload(entry)
			if before.OnFinding != entry.OnFinding || !slices.Equal(before.AllowFindings, entry.AllowFindings) {
				w.announce(f)
			}
		}
	}
	if w.s.registry.SetTypes(w.entries()) == nil { // they have been validated
		w.s.prepareAll()
	}
	if len(taken) > 0 {
		w.s.log.Info("reloaded the configuration; proposing its strategy changes to the cluster",
			"keys", strings.Join(taken, ", "))
	} else {
		w.s.log.Info("reloaded the configuration; no strategy setting has changed")
	}
	if len(set) > 0 {
		w.s.log.Warn("some changed configuration keys are cluster-wide settings, which a file does not change",
			"keys", strings.Join(set, ", "), "hint", "drover cluster set lists them, and changes one")
	}
	if len(restart) > 0 {
		w.s.log.Warn("some changed configuration keys need a restart "+
			"to take effect", "keys", strings.Join(restart, ", "))
	}
}

// reload takes what may change of an entry while the node runs: the reloadable keys.
func (f *filed) reload(entry config.Type) {
	e := &f.entry
	e.Strategy, e.Config, e.Digest, e.SigningKeys = entry.Strategy, entry.Config, entry.Digest, entry.SigningKeys
	e.Fuel, e.Budget, e.Memory = entry.Fuel, entry.Budget, entry.Memory
	e.MaxFailures, e.MovesPerPass = entry.MaxFailures, entry.MovesPerPass
	e.OnFinding, e.AllowFindings = entry.OnFinding, entry.AllowFindings
	f.changed, f.again = true, f.refused
}

func (w *files) entries() (out []config.Type) {
	for _, f := range w.types {
		out = append(out, f.entry)
	}
	return out
}
