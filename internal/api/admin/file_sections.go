package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cluster/workersettings"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// ServiceFiles is the code that node.toml names for the service types that this node hosts.
type ServiceFiles interface {
	// FileCode identifies the code in the file. It is empty for any other type.
	FileCode(sharding.TypeName) string
	// Revision returns a number that grows with each change of a type's code.
	Revision(context.Context, sharding.TypeName) (uint64, error)
	// SwapToFile swaps to the code in the file, unless each node runs that of its own file anyway.
	SwapToFile(context.Context, sharding.TypeName) error
}

// fileSections returns all keys of a file that the cluster stores, except for strategies.
func fileSections(
	settings *settingsAPI, services ServiceFiles, file *config.Config, regions []protocol.RegionInfo,
) []fileSection {
	all := []fileSection{leaseSection{settings, file.Sharding.LeaseTTL}}
	for _, g := range regions {
		t, _ := file.Type(string(g.Type))
		all = append(all, typeSection{settings, g, config.Projections(t)})
		if services.FileCode(g.Type) != "" {
			all = append(all, serviceSection{services, g.Type})
		}
	}
	return all
}

// leaseSection has sharding.lease_ttl.
type leaseSection struct {
	settings *settingsAPI
	ttl      time.Duration
}

func (leaseSection) name() string { return "sharding" }

func (s leaseSection) values() datadir.Values {
	if s.ttl == config.Default().Sharding.LeaseTTL {
		return nil
	}
	return datadir.Values{settingLeaseTTL: s.ttl.String()}
}

func (s leaseSection) current(ctx context.Context, _ string) (string, error) {
	ttl, err := s.settings.leaseTTL(ctx)
	return ttl.String(), err
}

func (s leaseSection) apply(ctx context.Context, _ string) error {
	return s.settings.Set(ctx, settingLeaseTTL, s.ttl.String())
}

// typeSection has the rules of a type, its min_replicas, its indexes and feeds, and the settings of its workers.
type typeSection struct {
	settings    *settingsAPI
	region      protocol.RegionInfo
	projections map[string]string
}

const keyMinReplicas = "min_replicas"

func typeSectionName(t sharding.TypeName) string { return "type." + string(t) }

func (s typeSection) name() string { return typeSectionName(s.region.Type) }

func (s typeSection) values() datadir.Values {
	g := &s.region
	values := datadir.Values{
		protocol.RuleRequire:  g.Require,
		protocol.RulePrefer:   joinSelectors(g.Prefer),
		protocol.RuleColocate: string(g.ColocateWith),
	}
	maps.Copy(values, s.projections)
	if g.Persistence == protocol.PersistEmbedded && !g.DefaultMinReplicas {
		values[keyMinReplicas] = strconv.Itoa(max(int(g.MinReplicas), 1))
	}
	if g.Workers != nil {
		defaults := workersettings.Defaults()
		for key, value := range workersettings.Values(g.Workers) {
			if value != defaults[key] {
				values[key] = value
			}
		}
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	return values
}

// current asks the leader, because the log of a coordinator that has just started may lag.
func (s typeSection) current(ctx context.Context, key string) (string, error) {
	t := s.region.Type
	switch {
	case spec.IsRule(key):
		rules, err := s.rules(ctx)
		return ruleValue(rules, key), err
	case key == keyMinReplicas:
		all, err := askLeader[minimums](ctx, s.settings.calls, callMinimums)
		return strconv.Itoa(all[t].Value), err
	case s.isProjection(key):
		api := s.settings.projections
		if !slices.Contains(api.shardMap.Types(), t) {
			return "", &problem.Error{Kind: problem.Unavailable, Detail: "this node has no shard map yet"}
		}
		return api.plane.Definitions(t).Logged.Find(key).Spec, nil
	}
	all, err := askLeader[storedSettings](ctx, s.settings.calls, callWorkerSettings)
	return all[spec.RuleSetting(t, key)].Value, err
}

func (s typeSection) isProjection(key string) bool {
	_, _, is := spec.ParseProjectionSetting(spec.RuleSetting(s.region.Type, key))
	return is
}

func (s typeSection) apply(ctx context.Context, key string) error {
	switch {
	case spec.IsRule(key):
		return s.applyRule(ctx, key)
	case key == keyMinReplicas:
		return s.applyMinReplicas(ctx)
	case s.isProjection(key):
		return s.applyProjection(ctx, key)
	}
	return s.applyWorkerSetting(ctx, key)
}

// applyRule sets a rule even if a registration has already put it into the log, since only that drains the nodes that
// it forbids.
func (s typeSection) applyRule(ctx context.Context, key string) error {
	value := s.values()[key]
	_, refusal := s.settings.rules.SetRule(ctx, spec.SetRuleRequest{Type: s.region.Type, Rule: key, Value: value})
	if !isRefusal(refusal) || key != protocol.RuleRequire {
		return refusal
	}
	rules, err := s.rules(ctx)
	if err != nil || rules.Require != value {
		return refusal
	}
	keepsReplicas := func(v spec.ViolationView) bool { return !v.Draining && v.Shards+v.Standbys > 0 }
	if len(rules.Hosts) > 0 && !slices.ContainsFunc(rules.Violations, keepsReplicas) {
		return nil // nothing is left for it to do
	}
	return &problem.Error{Kind: problem.Conflict, Detail: problem.Detail(refusal) + ". The cluster has this rule " +
		"already, and gives the other nodes no new shards"}
}

// rules returns the type's rules as the leader has them.
func (s typeSection) rules(ctx context.Context) (spec.TypeRulesView, error) {
	all, err := s.settings.rules.queryRules(ctx, rulesQuery{})
	for _, rules := range all.Types {
		if rules.Type == s.region.Type {
			return rules, nil
		}
	}
	return spec.TypeRulesView{}, err
}

func ruleValue(rules spec.TypeRulesView, key string) string {
	switch key {
	case protocol.RuleRequire:
		return rules.Require
	case protocol.RulePrefer:
		return joinSelectors(rules.Prefer)
	}
	return string(rules.ColocateWith)
}

func (s typeSection) applyMinReplicas(ctx context.Context) error {
	t := s.region.Type
	if s.region.Persistence != protocol.PersistEmbedded {
		return nil
	}
	all, err := askLeader[minimums](ctx, s.settings.calls, callMinimums)
	if err != nil {
		return err
	}
	if all[t].Default == 0 {
		return &problem.Error{Kind: problem.Unavailable, Detail: "no node hosts the type yet"}
	}
	return s.settings.setMinReplicas(ctx, t, cmp.Or(s.values()[keyMinReplicas], strconv.Itoa(all[t].Default)))
}

func (s typeSection) applyProjection(ctx context.Context, key string) error {
	api, t := s.settings.projections, s.region.Type
	err := api.defineFromFile(ctx, t, key, s.projections[key]) // a backup tells such a definition from an operator's
	if err != nil {
		return err
	}
	return api.submit(ctx, protocol.SetProjection{Type: t, Key: key, Spec: s.projections[key]})
}

func (s typeSection) applyWorkerSetting(ctx context.Context, key string) error {
	if s.region.Workers == nil {
		return nil // the name was that of a worker type, which has been dropped
	}
	wanted, applies := workersettings.Values(s.region.Workers)[key]
	if !applies {
		return nil
	}
	err := s.settings.workers.submit(ctx, &protocol.SetWorkerSetting{
		Type: s.region.Type, Key: key, From: *s.region.Workers,
	})
	if err == nil {
		return nil
	}
	// Before protocol.VersionOfWorkerSettings, the node's registration has applied it.
	current, errRead := s.current(ctx, key)
	if errRead == nil && current == wanted {
		return nil
	}
	return err
}

// serviceSection has the code of a service type.
type serviceSection struct {
	services ServiceFiles
	typ      sharding.TypeName
}

func (s serviceSection) name() string { return typeSectionName(s.typ) + ".service" }

func (s serviceSection) values() datadir.Values {
	return datadir.Values{"code": s.services.FileCode(s.typ)}
}

func (s serviceSection) current(ctx context.Context, _ string) (string, error) {
	revision, err := s.services.Revision(ctx, s.typ)
	return strconv.FormatUint(revision, 10), err
}

func (s serviceSection) apply(ctx context.Context, _ string) error {
	return s.services.SwapToFile(ctx, s.typ)
}
