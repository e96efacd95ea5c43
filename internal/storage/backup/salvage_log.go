package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The stores have only the state of entities. A salvage takes the rest of a backup from the newest Raft log that has
// survived: names, pins, rules, settings and strategies.

// StoppedLog is what remains of a coordinator's Raft log.
type StoppedLog struct {
	Dir   string // the data_dir
	State *metadata.State
	// Damage, if not nil, says why State is not that at the end of the log.
	Damage error
}

// ModuleSource returns the module of a strategy, or nil if it is built in, and its signatures.
type ModuleSource func(Strategy) ([]byte, []trust.Signature, error)

// chooseLog sets s.log to the newest log of the stores' cluster, if there is one.
func (s *Salvage) chooseLog(logs []StoppedLog) error {
	var cluster sharding.Incarnation
	for _, store := range s.stores {
		cluster = cmp.Or(cluster, store.Roster.Cluster)
	}
	for _, l := range logs {
		id, created := l.State.ClusterID()
		if l.Damage != nil {
			s.warnf("the Raft log in %q is not wholly readable: %v", l.Dir, l.Damage)
		}
		switch {
		case !created:
		case !cluster.IsZero() && id != cluster:
			s.warnf("the Raft log in %q is left out: it belongs to another cluster than the stores", l.Dir)
		case s.log == nil:
			s.log = &l
		case id != clusterOf(s.log.State):
			return fmt.Errorf("the Raft logs in %q and %q belong to different clusters", s.log.Dir, l.Dir)
		case isNewer(l.State, s.log.State):
			s.log = &l
		}
	}
	s.judgeLog()
	return nil
}

func clusterOf(state *metadata.State) sharding.Incarnation {
	id, _ := state.ClusterID()
	return id
}

// isNewer compares two logs as an election does.
func isNewer(a, b *metadata.State) bool {
	return cmp.Or(cmp.Compare(a.LastTerm(), b.LastTerm()), cmp.Compare(a.Index(), b.Index())) > 0
}

// judgeLog warns if the log is missing, or is older than what a store has seen.
func (s *Salvage) judgeLog() {
	if s.log == nil {
		s.warnf("no Raft log was found, so the backup lacks any names of shards, rules, pins and swapped strategies: " +
			"name the whole data_dir of a coordinator; if none has survived, set the rules before the restore")
		return
	}
	for _, store := range s.stores {
		if !store.Diverged && store.Roster.Revision > s.log.State.Index() {
			s.warnf("the newest Raft log, in %q, is older than the store in %q: it ends at %s, so repeat any later "+
				"changes of rules before the restore, and those of names afterwards", s.log.Dir, store.Dir,
				time.UnixMilli(s.log.State.Now()).UTC().Format(time.RFC3339))
			return
		}
	}
}

func (s *Salvage) warnf(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

// Storeless returns the embedded types that the log knows and no store does, and that have been in use.
func (s *Salvage) Storeless() (types []sharding.TypeName) {
	if s.log == nil {
		return nil
	}
	survey := SurveyOf(s.log.State, nil)
	for _, name := range s.log.State.Types() {
		isEmbedded := s.log.State.Persistence(name) == protocol.PersistEmbedded
		isUnknown := !hasType(s.Types, name) && !slices.Contains(s.Retired(), name)
		blank, hosted := survey.Blank[name]
		wasUsed := !hosted || slices.Contains(blank, 0)
		if isEmbedded && isUnknown && wasUsed && (hosted || len(s.Types) == 0) {
			types = append(types, name)
		}
	}
	return types
}

// UseLog adds the contents of the log to the backup. No file is at hand, so defaultTTL stands for their lease_ttl.
func (s *Salvage) UseLog(defaultTTL time.Duration, modules ModuleSource) {
	if s.log == nil {
		return
	}
	state, h := s.log.State, &s.fromLog
	h.Settings, h.Latest, h.Pins = settingsOf(state, defaultTTL), latestTime(state), pinsOf(state)
	h.Held, h.Figures = state.Held(), figuresOf(state)
	h.Strategies = strategiesOf(state)
	addModules(h.Strategies, modules, func(g Strategy, err error) {
		s.warnf("the backup lacks the module of %s for %s (%v): swap it in before the restore",
			g.Spec.Source, g.Type, err)
	})
	names := namesOf(state)
	for _, l := range listsOf(state) {
		h.Lists = append(h.Lists, List{Type: l.Type, Count: l.Count, Names: names[l.Type]})
	}
}

var errNothingToSalvage = errors.New("no store or Raft log has a cluster ID: all are new, or were last used by an " +
	"older release")
