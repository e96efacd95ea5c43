package entityadmin

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Register serves the operations on entities and on stuck work.
func (a Admin) Register(s *httpapi.Server) {
	o := operations{a, s.Types}
	httpapi.Handle(s, spec.InspectEntity, o.inspect)
	httpapi.Handle(s, spec.DeleteEntity, o.delete)
	httpapi.Handle(s, spec.RetryWork, o.retry)
	httpapi.Handle(s, spec.SkipWork, o.skip)
	httpapi.Handle(s, spec.Stuck, o.stuck)
	httpapi.Handle(s, spec.RetryStuck, o.retryStuck)
	httpapi.Handle(s, spec.ResetClock, o.resetClock)
	httpapi.Handle(s, spec.ResetClocks, o.resetClocks)
}

// operations translates between the types of the API and those of Admin.
type operations struct {
	admin Admin
	types func() spec.Types
}

func (o operations) inspect(ctx context.Context, r spec.EntityRequest) (spec.EntityView, error) {
	return o.run(Key{r.Type, r.ID}, func(k Key) (keeper.Report, error) { return o.admin.Inspect(ctx, k) })
}

func (o operations) delete(ctx context.Context, r spec.DeleteRequest) (spec.EntityView, error) {
	return o.run(Key{r.Type, r.ID}, func(k Key) (keeper.Report, error) { return o.admin.Delete(ctx, k) })
}

func (o operations) retry(ctx context.Context, r spec.RetryRequest) (spec.EntityView, error) {
	return o.run(Key{r.Type, r.ID}, func(k Key) (keeper.Report, error) { return o.admin.Retry(ctx, k, r.Work) })
}

func (o operations) skip(ctx context.Context, r spec.SkipRequest) (v spec.SkipView, err error) {
	v.EntityView, err = o.run(Key{r.Type, r.ID}, func(k Key) (report keeper.Report, err error) {
		skip := keeper.Request{Work: r.Work, Force: r.Force, Unanswered: r.Unanswered}
		report, v.Done, err = o.admin.Skip(ctx, k, skip)
		return report, err
	})
	return v, err
}

func (o operations) run(k Key, op func(Key) (keeper.Report, error)) (spec.EntityView, error) {
	if err := sharding.CheckEntityID(k.ID); err != nil {
		return spec.EntityView{}, err
	}
	report, err := op(k)
	if errors.Is(err, sharding.ErrNoType) {
		err = o.types().NoHost(k.Type)
	}
	return entityView(k, report), err
}

func (o operations) stuck(ctx context.Context, r spec.StuckRequest) (spec.StuckView, error) {
	p, err := o.page(ctx, r, o.admin.List)
	v := spec.StuckView{Next: p.Next.Cursor(), Silent: silentOf(p)}
	for _, t := range p.Totals {
		v.Totals = append(v.Totals, spec.StuckTotalView{Type: t.Type, Work: t.Work, Entities: t.Entities})
	}
	for _, e := range p.Entities {
		v.Entities = append(v.Entities, spec.StuckEntityView{
			EntityName: e.Key.name(), Unreadable: e.Unreadable, Stuck: e.Stuck, Work: workViews(e.Work),
		})
	}
	return v, err
}

func (o operations) retryStuck(ctx context.Context, r spec.StuckRequest) (spec.RetriedView, error) {
	p, err := o.page(ctx, r, o.admin.RetryAll)
	v := spec.RetriedView{Entities: len(p.Entities), Next: p.Next.Cursor(), Silent: silentOf(p)}
	for _, e := range p.Entities {
		v.Work += e.Stuck
	}
	return v, err
}

func (o operations) page(
	ctx context.Context, r spec.StuckRequest, op func(context.Context, Query) (Page, error),
) (Page, error) {
	after, err := ParseCursor(r.After)
	if err != nil {
		return Page{}, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "parameter after is " + problem.Quote(r.After) + ": want next of the previous page",
			Hint:   "leave it out for the first page",
		}
	}
	types := spec.Types{r.Type}
	if r.Type == "" {
		types = o.types()
	}
	return op(ctx, Query{Types: types, After: after, Limit: r.Limit})
}

func (k Key) name() spec.EntityName { return spec.NameOf(k.Type, k.ID) }

func entityView(k Key, r keeper.Report) spec.EntityView {
	var collections []spec.CollectionView
	for _, c := range r.Collections {
		collections = append(collections, spec.CollectionView(c))
	}
	return spec.EntityView{
		EntityName: k.name(), Kind: r.Kind, Exists: r.Exists, Version: r.Version, ETag: r.ETag,
		Release: r.Release, Written: spec.MillisText(r.Written), Collections: collections, Busy: r.Busy,
		State: r.State, StateText: r.StateText, StateBytes: r.StateBytes, Unreadable: r.Unreadable,
		Open: r.Open, Stuck: r.Stuck, Work: workViews(r.Work), LastError: r.LastError,
		Senders: (*spec.SendersView)(r.Senders),
	}
}

func workViews(work []keeper.Work) []spec.WorkView {
	text := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return t.UTC().Format(time.RFC3339Nano)
	}
	views := make([]spec.WorkView, len(work))
	for i, w := range work {
		views[i] = spec.WorkView{
			Number: w.Number, Kind: w.Kind, Name: w.Name, To: w.To, Message: w.Message, Status: w.Status,
			Due: text(w.Due), Tries: w.Tries, FailingSince: text(w.Since), Error: w.Error,
		}
		if typ, id, ok := encodedReceiver(w.To); ok {
			views[i].To = strings.ToValidUTF8(typ+"/"+id, "\uFFFD")
			views[i].EscapedTo = typ + "/" + spec.NameOf("", id).EscapedID
		}
	}
	return views
}

// encodedReceiver decodes a receiver that is not UTF-8, which a report percent-encodes along with its slash.
func encodedReceiver(to string) (typ, id string, ok bool) {
	decoded, err := url.PathUnescape(to)
	if err != nil || strings.Contains(to, "/") {
		return "", "", false
	}
	return strings.Cut(decoded, "/")
}

func silentOf(p Page) spec.Silent {
	v := spec.Silent{}
	for _, n := range p.SilentNodes {
		v.SilentNodes = append(v.SilentNodes, spec.SilentNodeView{Node: n.Node, Reason: n.Reason})
	}
	for _, e := range p.SilentEntities {
		v.SilentEntities = append(v.SilentEntities, spec.SilentEntityView{EntityName: e.Key.name(), Reason: e.Reason})
	}
	return v
}
