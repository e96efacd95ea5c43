package entityadmin

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/listing"
	"github.com/droverhq/drover/sharding"
)

// A page of resets ends within its route's timeout even if no entity replies.
const (
	resetPage   = 512
	resetAtOnce = 32
)

// reset resets one entity.
func (a Admin) reset(ctx context.Context, k Key, alarms string, dryRun bool) (keeper.Report, error) {
	r := keeper.Request{Op: keeper.ResetClock, Alarms: keeper.AlarmPolicy(alarms), DryRun: dryRun}
	return a.request(ctx, k, r, requestTimeout)
}

func (o operations) resetClock(ctx context.Context, r spec.ResetClockRequest) (v spec.ClockResetsView, err error) {
	_, err = o.run(Key{r.Type, r.ID}, func(k Key) (keeper.Report, error) {
		report, err := o.admin.reset(ctx, k, r.Alarms, r.DryRun)
		addReset(&v, k, report.Clock, err)
		return report, err
	})
	return v, err
}

// resetClocks includes entities without a state, which may have alarms. One that fails does not stop the others.
func (o operations) resetClocks(ctx context.Context, r spec.ResetClocksRequest) (v spec.ClockResetsView, err error) {
	q := listing.Query{Type: r.Type, Limit: resetPage, Stateless: true}
	if q.After, err = listing.ParseCursor(r.After); err != nil {
		return v, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: fmt.Sprintf("parameter after is %s: %v", problem.Quote(r.After), err),
			Hint:   "pass the value of next from the previous page",
		}
	}
	page, err := o.admin.Lists.ListEntities(ctx, q)
	if err != nil {
		return v, err
	}
	reports, errs := make([]keeper.Report, len(page.IDs)), make([]error, len(page.IDs))
	var workers sync.WaitGroup
	for first := range resetAtOnce {
		workers.Go(func() {
			for i := first; i < len(page.IDs); i += resetAtOnce {
				k := Key{r.Type, page.IDs[i]}
				reports[i], errs[i] = o.admin.reset(ctx, k, r.Alarms, r.DryRun)
			}
		})
	}
	workers.Wait()
	for i, id := range page.IDs {
		if errors.Is(errs[i], sharding.ErrNoType) {
			return v, o.types().NoHost(r.Type)
		}
		addReset(&v, Key{r.Type, id}, reports[i].Clock, errs[i])
	}
	if page.Next != nil {
		v.Next = page.Next.String()
	}
	return v, nil
}

func addReset(v *spec.ClockResetsView, k Key, reset *keeper.ClockReset, err error) {
	e := spec.ClockResetView{EntityName: k.name()}
	switch {
	case err != nil:
		e.Error, e.Reason = err.Error(), reason.Of(err).Name()
	case reset == nil:
		v.Unchanged++
		return
	default:
		e.From, e.To = reset.From.Format(time.RFC3339), reset.To.Format(time.RFC3339)
		for _, a := range reset.Alarms {
			e.Alarms = append(e.Alarms,
				spec.ResetAlarmView{Name: a.Name, From: a.From.Format(time.RFC3339), To: a.To.Format(time.RFC3339)})
		}
	}
	v.Entities = append(v.Entities, e)
}
