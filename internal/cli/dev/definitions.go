package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
)

// definitionsOf returns the indexes and feeds of a configuration, by the names of their settings.
func definitionsOf(c *config.Config) map[string]string {
	all := map[string]string{}
	for _, t := range c.Types {
		for key, value := range config.Projections(t) {
			all["type."+t.Name+"."+key] = value
		}
	}
	return all
}

// definitionsOfCluster returns those that the cluster has for the file's types. An earlier run may have left some.
func (s *session) definitionsOfCluster(ctx context.Context) map[string]string {
	var view spec.SettingsView
	output, err := s.output(ctx, "cluster", "set", "--json")
	if err == nil {
		_, object, _ := strings.Cut(output, "{") // warnings may precede and follow it
		err = json.NewDecoder(strings.NewReader("{" + object)).Decode(&view)
	}
	if err != nil && ctx.Err() == nil {
		s.console.say("cannot list the cluster's indexes and feeds: %v", err)
	}
	all := map[string]string{}
	for _, setting := range view.Settings {
		for _, t := range s.file.Types {
			key, is := strings.CutPrefix(setting.Name, "type."+t.Name+".")
			if is && (strings.HasPrefix(key, "indexes.") || strings.HasPrefix(key, "feeds.")) {
				all[setting.Name] = setting.Value
			}
		}
	}
	return all
}

// define gives the cluster the indexes and feeds of a configuration, and removes the others.
func (s *session) define(ctx context.Context, c *config.Config) {
	wanted, all := definitionsOf(c), maps.Clone(s.defined)
	maps.Copy(all, wanted)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if s.defined[name] != wanted[name] && s.change(ctx, "cluster", "set", name, wanted[name]) {
			s.defined[name] = wanted[name]
			s.console.say("%s is %s", name, cmp.Or(wanted[name], "removed"))
		}
	}
}
