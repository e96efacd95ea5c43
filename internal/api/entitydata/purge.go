package entitydata

import (
	"context"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/sharding"
)

var errNotAccepted = &problem.Error{
	Kind:   problem.BadRequest,
	Detail: "a purge cannot be undone, and needs accept_data_loss=1",
	Hint:   "dry_run=1 shows what it would remove",
}

// Purge removes all data of one entity.
func (s Service) Purge(ctx context.Context, r spec.PurgeRequest) (spec.ChangeView, error) {
	if !r.AcceptDataLoss && !r.DryRun {
		return spec.ChangeView{}, errNotAccepted
	}
	if err := sharding.CheckEntityID(r.ID); err != nil {
		return spec.ChangeView{}, err
	}
	if err := s.Cluster.CheckData(r.Type); err != nil {
		return spec.ChangeView{}, err
	}
	request := keeper.DataRequest{Op: keeper.Purge, Force: r.Force, DryRun: r.DryRun}
	one := bulkTask(r.ID, request)
	if err := s.purge(ctx, r.Type, []*task{one}, request); err != nil {
		return spec.ChangeView{}, err
	}
	if one.reply.Outcome == keeper.Conflict {
		return spec.ChangeView{}, &problem.Error{
			Kind: problem.Conflict, Code: string(keeper.Conflict), Detail: one.reply.Detail, Hint: spec.OpenWorkHint,
		}
	}
	return changeOf(r.ID, one.reply), problemOf(one.reply)
}

// PurgeAll purges one page of the entities with a prefix.
func (s Service) PurgeAll(ctx context.Context, r spec.PurgeAllRequest) (spec.ChangesView, error) {
	if !r.AcceptDataLoss && !r.DryRun {
		return spec.ChangesView{}, errNotAccepted
	}
	if r.Prefix == "" {
		return spec.ChangesView{}, &problem.Error{
			Kind: problem.BadRequest, Detail: "the prefix is empty",
			Hint: "drover cluster drop-type deletes a whole type",
		}
	}
	request := keeper.DataRequest{Op: keeper.Purge, Force: r.Force, DryRun: r.DryRun}
	tasks, next, err := s.page(ctx, r.Type, r.Prefix, r.After, request)
	if err == nil {
		err = s.purge(ctx, r.Type, tasks, request)
	}
	return changesOf(tasks, next), err
}

// purge purges entities, and records that for restores. It also records a purge that has found nothing, because that
// may repeat one whose record has failed, and the purges that have ended before an error.
func (s Service) purge(ctx context.Context, t sharding.TypeName, tasks []*task, r keeper.DataRequest) error {
	failure := s.purgeSteps(ctx, t, tasks, r)
	var records []backup.Purge
	for _, k := range tasks {
		ended := k.reply.Outcome == keeper.Purged || k.reply.Outcome == keeper.Unchanged
		if ended && !r.DryRun && !k.reply.More && k.reply.Clock.Created != 0 && !s.neverExisted(k.reply) {
			records = append(records, backup.NewPurge(t, k.id, k.reply.Clock, s.Now()))
		}
	}
	if len(records) == 0 || s.RecordPurges == nil {
		return failure
	}
	if err := s.RecordPurges(ctx, records); err != nil && failure == nil {
		return &problem.Error{
			Kind: problem.UnknownOutcome,
			Detail: "the purge has taken effect but is not recorded in every backup location, so a restore could " +
				"undo it: " + problem.Detail(err),
			Hint: "repair the location, which drover cluster backups shows, and repeat the purge",
		}
	}
	return failure
}

// neverExisted reports whether a purge was its entity's first message, so that no backup has that entity. A clock that
// is ahead does not tell, because it stands still.
func (s Service) neverExisted(r keeper.DataReply) bool {
	return r.Outcome == keeper.Unchanged && r.Clock.Created == r.Clock.Now && r.Clock.Now <= s.Now().UnixNano()
}

// purgeSteps takes all steps of each task. A task's reply is that of its last step, and Purged if any step was.
func (s Service) purgeSteps(ctx context.Context, t sharding.TypeName, tasks []*task, r keeper.DataRequest) error {
	purged := map[*task]bool{}
	for len(tasks) > 0 {
		if err := s.askAll(ctx, t, tasks); err != nil {
			return err
		}
		var unfinished []*task
		for _, k := range tasks {
			if purged[k] = purged[k] || k.reply.Outcome == keeper.Purged; purged[k] && k.reply.Detail == "" {
				k.reply.Outcome = keeper.Purged
			}
			if r.From = k.reply.From; k.reply.More {
				*k = *bulkTask(k.id, r)
				unfinished = append(unfinished, k)
			}
		}
		tasks = unfinished
	}
	return nil
}
