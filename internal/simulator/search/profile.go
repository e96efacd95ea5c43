package search

import (
	"bytes"
	"maps"
	"reflect"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// profile is one configuration of the strategy, and what is known about it.
type profile struct {
	config   pluginapi.Config
	settings table             // the same, decoded
	clusters [][]node          // the nodes of the scenarios that have it, if they have labels
	allow    map[string]string // reasons, by finding

	metrics  metricNames
	probed   bool
	balances []string // the measures of load that the strategy evens out

	needsLabels bool // its rules cannot be met on nodes without labels
	isPolicy    bool
	requires    bool // it is a policy with Require
}

// profiles returns one for each configuration. The first is the default one.
func (o *Options) profiles() ([]*profile, error) {
	common := map[string]string{} // what is allowed for every configuration
	for _, name := range o.Allow {
		common[string(name)] = "it was allowed in the search"
	}
	var metrics metricNames // of every configuration
	all := []*profile{{config: o.Config, allow: map[string]string{}}}
	for _, one := range o.Scenarios {
		in, err := one.Cluster.Snapshot()
		if err != nil {
			return nil, err
		}
		k := slices.IndexFunc(all, func(p *profile) bool { return bytes.Equal(p.config, in.Config) })
		if k < 0 {
			k, all = len(all), append(all, &profile{config: in.Config, allow: map[string]string{}})
		}
		for name, reason := range one.Allow { // unordered: into maps
			all[k].allow[name] = reason
			if len(in.Config) == 0 {
				common[name] = reason
			}
		}
		all[k].metrics.addScenario(one, in)
		if len(in.Config) == 0 {
			metrics.addScenario(one, in)
		}
		var nodes []node
		for i := range in.Nodes {
			nodes = append(nodes, labelsOf(&in.Nodes[i]))
		}
		if slices.ContainsFunc(nodes, node.hasLabels) {
			all[k].clusters = append(all[k].clusters, nodes)
		}
	}
	if o.Config != nil {
		all = all[:1]
	}
	for _, p := range all {
		maps.Copy(p.allow, common)
		for k, name := range metrics.all() {
			p.metrics.add(name, k >= len(metrics.ofShards))
		}
	}
	return all, nil
}

// Allowed returns the findings that the search ignores in all histories, and those that depend on the configuration.
func (o *Options) Allowed() (always, sometimes []string) {
	all, _ := o.profiles() // Run reports the error
	for _, name := range finding.Names() {
		allows := func(p *profile) bool { return p.allow[string(name)] != "" }
		switch {
		case !slices.ContainsFunc(all, allows):
		case slices.ContainsFunc(all, func(p *profile) bool { return !allows(p) }):
			sometimes = append(sometimes, string(name))
		default:
			always = append(always, string(name))
		}
	}
	return always, sometimes
}

// profiles returns those that the strategy accepts.
func (s *searcher) profiles(o *Options) (accepted []*profile, err error) {
	all, err := o.profiles()
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		a, err := s.strategy.Rebalance(s.ctx, lab.NewCluster(1, 1).Even().Configure(p.config))
		if err == nil && len(p.config) > 0 {
			p.settings, err = decodeConfig(p.config)
		}
		if err != nil {
			return nil, err
		}
		if a.Verdict != host.VerdictRefused { // a scenario may test that
			accepted = append(accepted, p)
		}
	}
	if len(accepted) == 0 {
		return nil, ErrNoConfig
	}
	return accepted, nil
}

func decodeConfig(config pluginapi.Config) (settings table, err error) {
	mode, err := cbor.DecOptions{DefaultMapType: reflect.TypeFor[table]()}.DecMode()
	if err == nil {
		err = mode.Unmarshal(config, &settings)
	}
	return settings, err
}

// labelsOf returns a node with only what a configuration may refer to.
func labelsOf(n *pluginapi.Node) node {
	return node{name: n.Name, zone: n.Zone, roles: n.Roles, tags: n.Tags, coord: n.Coord}
}
