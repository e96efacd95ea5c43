package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/index/definition"
	"github.com/droverhq/drover/internal/entity/query"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The first file that names an index or a feed defines it. After that, an operator or an edit of a file changes it.

// set defines or removes an index or a feed.
func (a *projectionAPI) set(ctx context.Context, t sharding.TypeName, key, value string) error {
	if err := a.plane.CheckStored(t); err != nil {
		return suggestType(err, t, a.shardMap.Types())
	}
	change, present := protocol.SetProjection{Type: t, Key: key, Spec: value}, a.plane.Definitions(t)
	if strings.ReplaceAll(value, " ", "") != spec.NoProjection {
		return a.submit(ctx, change)
	}
	change.Spec = ""
	var err error
	switch kind, name, _ := strings.Cut(key, "."); {
	case present.Logged.Find(key).Key != "":
		return a.submit(ctx, change)
	case kind == definition.Feeds:
		_, err = query.Named(present.Feeds, t, "feed", name)
	default:
		_, err = query.Named(present.Indexes, t, "index", name)
	}
	var unknown *problem.Error
	if errors.As(err, &unknown) {
		unknown.Hint = "nothing was removed: check the name"
	}
	return err
}

func (a *projectionAPI) resync(ctx context.Context, r spec.ResyncRequest) error {
	if _, err := query.Named(a.plane.Definitions(r.Type).Feeds, r.Type, "feed", r.Feed); err != nil {
		return err
	}
	return a.submit(ctx, protocol.SetProjection{Type: r.Type, Key: definition.Feeds + "." + r.Feed, Resync: true})
}

// submit checks and commits a change, and waits a while for this node's map to show it.
func (a *projectionAPI) submit(ctx context.Context, c protocol.SetProjection) error {
	if err := a.plane.CheckStored(c.Type); err != nil {
		return err
	}
	if c.Spec != "" {
		d, err := definition.Parse(c.Key, c.Spec)
		if local := a.plane.Projections(c.Type); err == nil && local != nil {
			err = local.Supports(d)
		}
		if err != nil {
			kind, _, _ := strings.Cut(c.Key, ".")
			return &problem.Error{
				Kind: problem.BadRequest, Detail: fmt.Sprintf("%s of %s: %v", problem.Quote(c.Key), c.Type, err),
				Hint: "see docs/services/" + kind + ".md",
			}
		}
		c.Spec = d.Spec
	}
	was := a.plane.Definitions(c.Type).Logged.Find(c.Key)
	err := a.operations.submit(ctx, operation{Op: opSetProjection, Projection: &c})
	for began := time.Now(); err == nil && (c.Resync || was.Spec != c.Spec) && time.Since(began) < applyTimeout; {
		if a.plane.Definitions(c.Type).Logged.Find(c.Key) != was {
			break
		}
		err = wait.For(ctx, applyPollInterval)
	}
	return err
}

// filed returns the definitions of each type in this node's file.
func (a *projectionAPI) filed() map[sharding.TypeName]map[string]string {
	all := map[sharding.TypeName]map[string]string{}
	for _, t := range a.file().Types {
		all[sharding.TypeName(t.Name)] = config.Projections(t)
	}
	return all
}

// defineFromFile submits a definition of this node's file, if the cluster has never had its key.
func (a *projectionAPI) defineFromFile(ctx context.Context, t sharding.TypeName, key, filed string) error {
	if filed == "" || a.plane.Definitions(t).Logged.Find(key).Key != "" {
		return nil
	}
	return a.submit(ctx, protocol.SetProjection{Type: t, Key: key, Spec: filed, FromFile: true})
}

// run submits the file's definitions, and has the shards of types with definitions allocated, until ctx ends.
func (a *projectionAPI) run(ctx context.Context) {
	var file *config.Config
	var filed map[sharding.TypeName]map[string]string
	for wait.For(ctx, time.Second) == nil {
		if next := a.file(); next != file {
			file, filed = next, a.filed()
		}
		for _, t := range slices.Sorted(maps.Keys(filed)) {
			for _, key := range slices.Sorted(maps.Keys(filed[t])) {
				a.followFile(ctx, t, key, filed[t][key])
			}
			if !a.plane.Definitions(t).Empty() {
				a.allocate(t)
			}
		}
	}
}

func (a *projectionAPI) followFile(ctx context.Context, t sharding.TypeName, key, filed string) {
	err := a.defineFromFile(ctx, t, key, filed)
	name, present := spec.RuleSetting(t, key), a.plane.Definitions(t).Logged.Find(key)
	var why string
	switch {
	case rpc.HasKind(err, problem.BadRequest), rpc.HasKind(err, problem.Conflict),
		rpc.HasKind(err, problem.NotDurable):
		why = problem.Detail(err)
	case present.Key != "" && present.Spec != filed && !a.isPending(t, key):
		why = fmt.Sprintf("the cluster has another value: change the file and reload it, or run "+
			"drover cluster set %s '%s'", name, filed)
	default:
		return
	}
	ok, _ := a.warned.Pass(name + why)
	if ok {
		a.log.Warn("a definition in node.toml is not in force", "setting", name, "cause", why)
	}
}

// isPending reports whether a key has changed in the file, and fileChanges has yet to apply it.
func (a *projectionAPI) isPending(t sharding.TypeName, key string) bool {
	return slices.Contains(a.previous.Pending(typeSectionName(t)), key)
}

// allocate gives all shards an owner. In a database, one without an owner may have entities and undelivered changes.
func (a *projectionAPI) allocate(t sharding.TypeName) {
	const atOnce = 1024
	layout, ownerOf, err := a.plane.Owners(t)
	if err == nil {
		owned := func(s sharding.ShardID) bool { return !ownerOf(s).IsZero() }
		shards := slices.DeleteFunc(query.Shards(layout, ""), owned)
		a.plane.Allocate(t, shards[:min(len(shards), atOnce)])
	}
}

// asSettings lists the definitions, with the nodes whose files have other ones.
func (a *projectionAPI) asSettings(ctx context.Context) (views []spec.SettingView) {
	reports := sync.OnceValue(func() []projectionReport {
		all, _ := queryNodes[projectionReport](ctx, a.fanOut, callProjections)
		return all
	})
	for _, t := range a.shardMap.Types() {
		for _, p := range a.plane.Definitions(t).Logged.All {
			v := spec.SettingView{Name: spec.RuleSetting(t, p.Key), Value: p.Spec}
			for _, r := range reports() {
				if filed := r.Filed[t][p.Key]; filed != "" && filed != p.Spec {
					v.Drift = append(v.Drift, spec.FiledView{Node: r.Node, Value: filed})
				}
			}
			if v.Value != "" || len(v.Drift) > 0 {
				views = append(views, v)
			}
		}
	}
	slices.SortFunc(views, func(x, y spec.SettingView) int { return cmp.Compare(x.Name, y.Name) })
	return views
}
