package entitydata

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// History returns a page of an entity's states.
func (s Service) History(ctx context.Context, r spec.HistoryRequest) (spec.HistoryView, error) {
	reply, err := s.askOne(ctx, r.Type, r.ID, keeper.DataRequest{Op: keeper.History, Number: r.Before})
	if err != nil {
		return spec.HistoryView{}, err
	}
	v := spec.HistoryView{
		EntityName: spec.NameOf(r.Type, r.ID), RetentionSeconds: reply.Retention.Seconds(), Next: reply.Next,
	}
	for _, p := range reply.States {
		v.States = append(v.States, spec.PastStateView{
			Number: p.Number, Release: p.Release, Written: spec.MillisText(p.Written),
			Replaced: spec.MillisText(p.Replaced), Exists: p.ETag != "", ETag: p.ETag, Version: p.Version,
			State: p.State, Omitted: p.Omitted, OtherEntries: p.OtherEntries,
		})
	}
	return v, problemOf(reply)
}

// Revert puts an earlier state of one entity.
func (s Service) Revert(ctx context.Context, r spec.RevertRequest) (spec.ChangeView, error) {
	request, err := s.revertOf(r.WrittenBy, r.To, r.Number)
	if err != nil {
		return spec.ChangeView{}, err
	}
	request.ETag, request.Force, request.DryRun = r.IfMatch, r.Force, r.DryRun
	reply, err := s.askOne(ctx, r.Type, r.ID, request)
	if err != nil {
		return spec.ChangeView{}, err
	}
	return changeOf(r.ID, reply), problemOf(reply)
}

// RevertAll reverts one page of a type's entities.
func (s Service) RevertAll(ctx context.Context, r spec.RevertAllRequest) (v spec.RevertedView, err error) {
	request := keeper.DataRequest{Op: keeper.RevertVersion, Version: int(min(r.ToVersion, contract.MaxVersion))}
	if r.ToVersion == 0 {
		request, err = s.revertOf(r.WrittenBy, r.To, 0)
	} else if r.WrittenBy != "" || r.To != "" {
		err = &problem.Error{
			Kind: problem.BadRequest, Detail: "a revert to a version takes no release and no time",
			Hint: "pass only one of the three",
		}
	}
	if err != nil {
		return v, err
	}
	request.Force, request.DryRun, request.DeleteCreated = r.Force, r.DryRun, r.DeleteCreated
	if r.DeleteCreated && r.WrittenBy != "" {
		return v, &problem.Error{
			Kind: problem.BadRequest, Detail: "delete_created needs a time or a version", Hint: "pass to or to_version",
		}
	}
	tasks, next, err := s.page(ctx, r.Type, r.Prefix, r.After, request)
	if err == nil {
		err = s.askAll(ctx, r.Type, tasks)
	}
	if err != nil {
		return v, err
	}
	v.ChangesView = changesOf(tasks, next)
	for _, k := range tasks {
		v.Releases = append(v.Releases, k.reply.Releases...)
	}
	slices.Sort(v.Releases)
	v.Releases = slices.Compact(v.Releases)
	return v, nil
}

// revertOf checks that exactly one parameter selects the state.
func (s Service) revertOf(release, to string, number uint64) (keeper.DataRequest, error) {
	r := keeper.DataRequest{Op: keeper.Revert, Release: contract.ShortDigest(release), Number: number}
	refuse := func(detail, hint string) (keeper.DataRequest, error) {
		return r, &problem.Error{Kind: problem.BadRequest, Detail: detail, Hint: hint}
	}
	given := slices.DeleteFunc([]bool{release != "", to != "", number != 0}, func(set bool) bool { return !set })
	if len(given) != 1 {
		return refuse("a revert needs exactly one of a release, a time, and the number of one entity's state",
			"drover entity history shows all three")
	}
	if len(release) > contract.MaxName || r.Release != strings.ToValidUTF8(r.Release, "") {
		return refuse("no release has the name "+problem.Quote(release), "drover service list shows the releases")
	}
	if to == "" {
		return r, nil
	}
	at, err := time.Parse(time.RFC3339Nano, to)
	switch {
	case err != nil:
		return refuse("the time is "+problem.Quote(to)+": want RFC 3339", "write it as in 2026-03-01T14:30:00Z")
	case at.After(s.Now()):
		return refuse("the time "+to+" is in the future", "check its date and its time zone")
	}
	r.To = at.UnixMilli()
	return r, nil
}
