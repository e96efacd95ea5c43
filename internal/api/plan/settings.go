package plan

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// ParseRule returns the selectors in a rule's value, for a plan and for the real change.
func ParseRule(rule, value string) ([]string, error) {
	selectors, err := parseRule(rule, value)
	if err != nil {
		return nil, badRequest(err.Error(), "docs/operations/placement.md describes the rules")
	}
	return selectors, nil
}

// parseRule takes the selectors of prefer separated by semicolons, or as a TOML array.
func parseRule(rule, value string) (selectors []string, err error) {
	switch value = strings.TrimSpace(value); {
	case !spec.IsRule(rule):
		return nil, fmt.Errorf("there is no rule %.20q: use require, prefer or colocate_with", rule)
	case value == "":
		return nil, nil
	case rule == protocol.RuleColocate && len(value) > protocol.MaxName:
		return nil, fmt.Errorf("%.20q… is too long for the name of a type", value)
	case rule == protocol.RuleColocate:
		return []string{strings.ToValidUTF8(value, "?")}, nil
	case rule == protocol.RuleRequire:
		s, err := selector.ParseRequire(value)
		return []string{s.String()}, err
	}
	array := struct{ Prefer []string }{strings.Split(value, ";")}
	if strings.HasPrefix(value, "[") {
		if array.Prefer = nil; tomldoc.Decode("Prefer = "+value, &array) != nil {
			return nil, fmt.Errorf(`%.100q is not a list of selectors: write it like "zone=a; zone=b"`, value)
		}
	}
	rules, err := selector.ParseRules("", array.Prefer)
	_, selectors = rules.Texts()
	return selectors, err
}

// ParseMinReplicas reads a value of min_replicas, for a plan and for the real change.
func ParseMinReplicas(value string) (uint8, error) {
	return parseCount("min_replicas", value, 1, protocol.MaxStandbys+1)
}

func parseCount(key, value string, least, most uint64) (uint8, error) {
	count, err := strconv.ParseUint(value, 10, 8)
	if err != nil || count < least || count > most {
		return 0, badRequest(fmt.Sprintf("%s must be a number from %d to %d, not %.20q", key, least, most, value),
			"docs/reference/config.md describes it")
	}
	return uint8(count), nil
}

// setting returns the request that changes a setting. There is none for standby, which it changes in the nodes' files.
func (s *simulation) setting(set spec.PlanSetting) ([]coordinator.Request, error) {
	switch t, key, isRule := spec.ParseRuleSetting(set.Name); {
	case isRule:
		selectors, err := ParseRule(key, set.Value)
		rule := protocol.SetRule{Type: t, Rule: key, Selectors: selectors}
		return []coordinator.Request{coordinator.SetRule{Body: rule}}, cmp.Or(err, s.checkType(t))
	case set.Name == spec.RuleSetting(t, "min_replicas"):
		least, err := ParseMinReplicas(set.Value)
		return []coordinator.Request{coordinator.SetMinReplicas{Type: t, Min: least}}, cmp.Or(err, s.checkType(t))
	case set.Name == spec.RuleSetting(t, "standby"):
		count, err := parseCount("standby", set.Value, 0, protocol.MaxStandbys)
		if s.Types[t] != nil && s.Types[t].Workers {
			return nil, badRequest(fmt.Sprintf("%s is a worker type, so it has no standbys", t), "leave that out")
		}
		s.SetStandbys(t, count)
		return nil, cmp.Or(err, s.checkType(t))
	}
	return nil, badRequest(fmt.Sprintf("a plan cannot set %.100q", set.Name),
		"set a rule such as type.TYPE.require, type.TYPE.min_replicas or type.TYPE.standby")
}

// followSettings runs once all settings are applied. It checks standby against the others, as a node does at its start.
func (s *simulation) followSettings(settings []spec.PlanSetting) (err error) {
	for _, set := range settings {
		t, _, _ := spec.ParseRuleSetting(set.Name)
		s.Types[t].Replicas = s.State.ReplicasWanted(t)
		if set.Name != spec.RuleSetting(t, "standby") {
			continue
		}
		count, _ := strconv.Atoi(set.Value) // setting has checked it
		least, _ := s.State.MinReplicas(t)
		entry := config.Type{
			Persistence: config.Persistence(s.State.Persistence(t)), Standby: count, MinReplicas: least,
			Require: s.State.Rules(t).Require,
		}
		config.CheckReplicas("type."+string(t), &entry, func(key, format string, args ...any) {
			err = badRequest(key+": "+fmt.Sprintf(format, args...), "docs/reference/config.md describes it")
		})
	}
	return err
}

// VolatileReshard says why the reshard of a type in memory is refused unless the operator confirms it.
func VolatileReshard(t sharding.TypeName) string {
	return fmt.Sprintf("entities of %s that are not durable lose their state when they go to a new shard", t)
}

// checkReshard notes that refusal. The reshard is still simulated, as if it were confirmed.
func (s *simulation) checkReshard(q coordinator.Reshard) {
	now, _ := s.Machine.ReshardStatus(q.Type)
	next, _ := s.Machine.PlanReshard(q)
	if s.Types[q.Type].Workers {
		if next.Goal != 0 && next.Goal != now.Shards {
			s.resized = append(s.resized, q.Type)
		}
		return
	}
	if s.from.Types[q.Type].Volatile && next.Goal > now.Goal && s.State.Persistence(q.Type) == "" {
		s.Refusals = append(s.Refusals, coordinator.Answer{
			Code: coordinator.CodeConflict, Err: VolatileReshard(q.Type) + ", so the reshard needs --confirm",
		})
	}
}
