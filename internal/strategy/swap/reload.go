package swap

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/config"
)

// reload takes the entries of a configuration that was read again.
func (w *files) reload(cfg *config.Config) {
	running := w.s.reloaded.Load().Reloaded(cfg)
	var taken, restart []string
	for _, c := range w.s.reloaded.Swap(running).Changed(running) {
		taken = append(taken, c.Key)
	}
	for _, c := range running.Changed(cfg) {
		if c.Key != "tags" && !c.IsInlineSecret() { // the node and package secrets apply these
			restart = append(restart, c.Key)
		}
	}
	for _, f := range w.types {
		before := f.entry
		f.entry, _ = running.Type(before.Name)
		f.changed, f.again = true, f.refused
		if before.OnFinding != f.entry.OnFinding || !slices.Equal(before.AllowFindings, f.entry.AllowFindings) {
			w.announce(f)
		}
	}
	if w.s.registry.SetTypes(running.Types) == nil { // they have been validated
		w.s.prepareAll()
	}
	if len(taken) > 0 {
		w.s.log.Info("reloaded the configuration; proposing its changes to the cluster",
			"keys", strings.Join(taken, ", "))
	} else {
		w.s.log.Info("reloaded the configuration; no strategy or cluster-wide setting has changed")
	}
	if len(restart) > 0 {
		w.s.log.Warn("some changed configuration keys need a restart "+
			"to take effect", "keys", strings.Join(restart, ", "),
			"hint", "first run drover config check, since some keys of a type cannot change")
	}
}
