package entitydata

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/listing"
	"github.com/droverhq/drover/sharding"
)

const (
	// entryWindow takes the place of window for the steps with entries, each of which is hundreds of writes.
	entryWindow = 16
	// entryTime is how long a request goes on with such steps, before it reports its progress.
	entryTime = 5 * time.Second
	// maxStalled is the most entities of a page that are listed as unavailable. More are an outage, which is an error.
	maxStalled = 16
)

// UpgradeAll upgrades one page of a type's entities.
func (s Service) UpgradeAll(ctx context.Context, r spec.UpgradeEntitiesRequest) (spec.UpgradedView, error) {
	request := keeper.DataRequest{Op: keeper.Upgrade, DryRun: r.DryRun, Shadow: r.Shadow, Run: r.Run}
	if err := s.checkUpgrade(r.Type, request); err != nil {
		return spec.UpgradedView{}, err
	}
	tasks, next, err := s.page(ctx, r.Type, r.Prefix, r.After, request)
	if err != nil {
		return spec.UpgradedView{}, err
	}
	v, err := s.upgrade(ctx, r.Type, tasks, request)
	v.Next = next
	return v, err
}

// Upgrade upgrades one entity.
func (s Service) Upgrade(ctx context.Context, r spec.UpgradeEntityRequest) (spec.UpgradedView, error) {
	if err := sharding.CheckEntityID(r.ID); err != nil {
		return spec.UpgradedView{}, err
	}
	request := keeper.DataRequest{Op: keeper.Upgrade, DryRun: r.DryRun, Shadow: r.Shadow, Run: r.Run}
	if err := s.checkUpgrade(r.Type, request); err != nil {
		return spec.UpgradedView{}, err
	}
	from, changed := strings.CutPrefix(r.From, changedMark)
	if r.From != "" && !strings.Contains(from, "/") {
		return spec.UpgradedView{}, &problem.Error{
			Kind: problem.BadRequest, Detail: "parameter from is " + problem.Quote(r.From),
			Hint: "pass the value of from in the previous reply",
		}
	}
	request.From = []byte(from)
	one := bulkTask(r.ID, request)
	one.from, one.changed = from, changed
	return s.upgrade(ctx, r.Type, []*task{one}, request)
}

var runName = regexp.MustCompile(`^[\w.-]{0,64}$`)

func (s Service) checkUpgrade(t sharding.TypeName, r keeper.DataRequest) error {
	switch {
	case !runName.MatchString(r.Run):
		return &problem.Error{
			Kind: problem.BadRequest, Detail: "the name of the run is " + problem.Quote(r.Run),
			Hint: "use up to 64 letters, digits, dots, _ and -",
		}
	case r.Shadow && !r.DryRun:
		return &problem.Error{Kind: problem.BadRequest, Detail: "a shadow stores nothing", Hint: "add dry_run=1"}
	}
	return s.Cluster.CheckData(t)
}

// Versions counts the stored states of a type.
func (s Service) Versions(ctx context.Context, r spec.StateVersionsRequest) (v spec.StateVersionsView, _ error) {
	if err := s.Cluster.CheckData(r.Type); err != nil {
		return v, err
	}
	counts, err := listing.CountVersions(ctx, s.Lists.ListEntities, listing.Query{Type: r.Type, Prefix: r.Prefix})
	for _, version := range slices.Sorted(maps.Keys(counts)) {
		v.Versions = append(v.Versions, spec.VersionCountView{Version: version, States: counts[version]})
	}
	return v, err
}

// changedMark precedes the cursor of an entity whose earlier steps have changed something.
const changedMark = "*"

// upgrade takes one step of each task, and further steps for entryTime.
func (s Service) upgrade(ctx context.Context, t sharding.TypeName, tasks []*task, r keeper.DataRequest) (
	v spec.UpgradedView, err error,
) {
	open, err := s.upgradeStep(ctx, t, tasks, r, &v)
	for began := time.Now(); err == nil && len(open) > 0 && time.Since(began) < entryTime; {
		n := min(len(open), entryWindow)
		var again []*task
		again, err = s.upgradeStep(ctx, t, open[:n], r, &v)
		open = slices.Concat(open[n:], again) // in turns, so that the small ones finish
	}
	for _, k := range open {
		name, from := spec.NameOf(t, k.id), k.from
		if k.changed {
			from = changedMark + from
		}
		v.Unfinished = append(v.Unfinished,
			spec.UnfinishedUpgradeView{ID: name.ID, EscapedID: name.EscapedID, From: from})
	}
	return v, err
}

// upgradeStep takes one step of each task, adds the results to v, and returns the tasks that need another.
func (s Service) upgradeStep(
	ctx context.Context, t sharding.TypeName, tasks []*task, r keeper.DataRequest, v *spec.UpgradedView,
) (open []*task, err error) {
	err = s.askAll(ctx, t, tasks)
	if err != nil && (ctx.Err() != nil || !areFewStalled(tasks)) {
		return nil, err
	}
	for _, k := range tasks {
		if !k.done {
			k.reply = keeper.DataReply{Outcome: keeper.Rejected, Detail: "it has stayed unavailable: " + k.err.Error()}
		}
		reply := k.reply
		if k.from == "" {
			v.AddVersion(spec.StateVersionView{Version: reply.OldVersion, Before: 1})
			v.AddVersion(spec.StateVersionView{Version: reply.Version, After: 1})
		}
		v.Entries += reply.Changed
		k.changed = k.changed || reply.Outcome == keeper.Upgraded
		switch {
		case reply.Outcome == keeper.Conflict:
			return nil, &problem.Error{
				Kind: problem.Conflict, Detail: "type " + string(t) + ": " + reply.Detail,
				Hint: "docs/operations/data.md says which types can be upgraded",
			}
		case reply.Outcome == keeper.Rejected:
			v.Rejected = append(v.Rejected, changeOf(k.id, reply))
		case reply.More:
			r.From = reply.From
			k.payload, k.from, k.done = keeper.EncodeData(keeper.FormatBulk, r), string(r.From), false
			open = append(open, k)
		case k.changed:
			v.Upgraded++
		case reply.Version != 0:
			v.Unchanged++
		}
	}
	return open, nil
}

// areFewStalled reports whether askAll has given up on so few entities that the cause may lie in them.
func areFewStalled(tasks []*task) bool {
	stalled := slices.DeleteFunc(slices.Clone(tasks), func(k *task) bool { return k.done })
	return len(stalled) <= maxStalled && !slices.ContainsFunc(stalled, func(k *task) bool { return !k.stalled })
}
