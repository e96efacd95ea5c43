package backup

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The keys of the settings that are not placement rules.
const (
	keyMinReplicas = "min_replicas"
	keyLeaseTTL    = "lease_ttl"
	// KeyShards is the number of shards of a worker type. It decides to which shard a key hashes.
	KeyShards = "shards"
)

// Setting is a value of drover cluster set in a backup, or the number of shards of a worker type.
type Setting struct {
	Type  sharding.TypeName `cbor:"0,keyasint,omitempty"` // empty for a setting of the whole cluster
	Key   string            `cbor:"1,keyasint"`
	Value string            `cbor:"2,keyasint,omitempty"` // empty for a rule that an operator has removed
	// Replaces are the other values in the nodes' files, which a cluster would have if it started from them again.
	Replaces []string `cbor:"3,keyasint,omitempty"`
	// Inherited marks the require that a follower has from its leading type.
	Inherited bool `cbor:"4,keyasint,omitempty"`
	// FilesUnknown means that no member had the type, as after all nodes have shut down. The setting then replaces
	// the value in the new cluster's files.
	FilesUnknown bool `cbor:"5,keyasint,omitempty"`
}

// Name returns the name that drover cluster set uses.
func (s Setting) Name() string {
	if s.Type == "" {
		return s.Key
	}
	return "type." + string(s.Type) + "." + s.Key
}

// LeaseConfig is what a node's file says about lease_ttl.
type LeaseConfig struct {
	TTL       func() time.Duration
	Heartbeat time.Duration // of Raft; a lease must be longer
}

// settingsOf returns all rules, the shards of worker types, and the other settings that differ from the files. They are
// in the order in which a restore applies them: require comes first, because it can refuse the restore, and inherited
// rules follow co-location.
func settingsOf(state *metadata.State, filedTTL time.Duration) []Setting {
	var required, rules, inherited, others []Setting
	for _, name := range state.Types() {
		status := state.Rules(name)
		for _, key := range []string{protocol.RuleRequire, protocol.RulePrefer, protocol.RuleColocate} {
			s := Setting{Type: name, Key: key, Value: ruleOf(status, key)}
			state.FiledRules(name, func(_ sharding.NodeID, g *protocol.RegionInfo) {
				filed := ruleText(key, g.Require, g.Prefer, g.ColocateWith)
				if filed != "" && filed != s.Value && !slices.Contains(s.Replaces, filed) {
					s.Replaces = append(s.Replaces, filed)
				}
			})
			switch {
			case s.Value == "" && len(s.Replaces) == 0:
			case !state.IsRuleSet(name, key): // the files' rule is not yet in force
			case key == protocol.RuleRequire:
				required = append(required, s)
			default:
				rules = append(rules, s)
			}
		}
		if status.InheritedRequire != "" {
			inherited = append(inherited,
				Setting{Type: name, Key: protocol.RuleRequire, Value: status.InheritedRequire, Inherited: true})
		}
		for _, p := range state.Projections(name).All {
			if p.Spec != "" || p.Filed != "" {
				others = append(others, Setting{Type: name, Key: p.Key, Value: p.Spec, Replaces: []string{p.Filed}})
			}
		}
		if shards := workerShards(state, name); shards != "" {
			s := Setting{Type: name, Key: KeyShards, Value: shards}
			state.FiledRules(name, func(_ sharding.NodeID, g *protocol.RegionInfo) {
				filed := strconv.Itoa(int(g.NumShards))
				if filed != shards && !slices.Contains(s.Replaces, filed) {
					s.Replaces = append(s.Replaces, filed)
				}
			})
			others = append(others, s)
		}
		others = append(others, workerSettingsOf(state, name)...)
		filed := 1
		state.FiledRules(name, func(_ sharding.NodeID, g *protocol.RegionInfo) {
			filed = max(filed, state.Type(name).FiledMinReplicas(g))
		})
		if value, _ := state.MinReplicas(name); value != filed {
			others = append(others, Setting{
				Type: name, Key: keyMinReplicas, Value: strconv.Itoa(value), Replaces: []string{strconv.Itoa(filed)},
			})
		}
	}
	if ttl := leaseTTL(state); ttl != filedTTL {
		others = append(others, Setting{Key: keyLeaseTTL, Value: ttl.String(), Replaces: []string{filedTTL.String()}})
	}
	all := slices.Concat(required, rules, inherited, others)
	for i, s := range all {
		all[i].FilesUnknown = s.Type != "" && !isInAnyFile(state, s.Type)
	}
	return all
}

func isInAnyFile(state *metadata.State, name sharding.TypeName) (found bool) {
	state.FiledRules(name, func(sharding.NodeID, *protocol.RegionInfo) { found = true })
	return found
}

// workerShards returns the number of shards that a worker type has or is about to get. It is "" for a named type,
// and for one of entities.
func workerShards(state *metadata.State, name sharding.TypeName) string {
	t := state.Type(name)
	if t == nil || !t.HasWorkers() || t.Named() {
		return ""
	}
	return strconv.Itoa(int(cmp.Or(t.Resizing(), t.NumShards())))
}

// latestTime returns Head.Latest.
func latestTime(state *metadata.State) (ms uint64) {
	for _, name := range state.Types() {
		ms = max(ms, state.Projections(name).Revision, state.LostAt(name))
	}
	return ms
}

func leaseTTL(state *metadata.State) time.Duration {
	return time.Duration(state.Settings().LeaseTTL) * time.Millisecond
}

func ruleOf(status metadata.RulesStatus, key string) string {
	return ruleText(key, status.Require, status.Prefer, status.Colocation.Leading)
}

const preferSeparator = "; "

func ruleText(key, require string, prefer []string, leading sharding.TypeName) string {
	switch key {
	case protocol.RuleRequire:
		return require
	case protocol.RulePrefer:
		return strings.Join(prefer, preferSeparator)
	}
	return string(leading)
}

// SettingsFor returns the settings that a restore of the types in only applies. Without any, it applies all.
func (h *Head) SettingsFor(only []sharding.TypeName) []Setting {
	return slices.DeleteFunc(slices.Clone(h.Settings), func(s Setting) bool {
		return len(only) > 0 && !slices.Contains(only, s.Type) || slices.Contains(h.Omitted, s.Type)
	})
}
