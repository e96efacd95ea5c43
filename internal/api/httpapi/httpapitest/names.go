package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
)

// registerNames answers as if each type had the one name gate-3.
func (n *Node) registerNames(s *httpapi.Server) {
	httpapi.Handle(s, spec.Names, func(_ context.Context, q spec.NamesQuery) (spec.NamesView, error) {
		row := spec.NameView{
			NameItem: spec.NameItem{Name: "gate-3", Require: "site=oslo"},
			State:    spec.NameRunning, Owner: "w1", Epoch: 7,
		}
		if q.Data {
			row.Data = []byte(`{"url":"rtsp://gate"}`)
		}
		return spec.NamesView{
			Type: q.Type, Shards: []spec.NameView{row}, Total: 1, MaxNames: 9, WithData: q.Data,
		}, n.Err
	})
	httpapi.Handle(s, spec.EditNames, func(_ context.Context, r spec.EditRequest) (spec.EditView, error) {
		return spec.EditView{Created: len(r.Put), Deleted: len(r.Delete)}, n.note("edit %s %s", r.Type, r.AuditDetail())
	})
	httpapi.Handle(s, spec.ExplainName, func(_ context.Context, r spec.NameRequest) (spec.ExplainView, error) {
		return spec.ExplainView{
			Type: r.Type, Name: r.Name, Status: spec.NameRunning, Node: "w1", Epoch: 7, State: "homed",
		}, n.Err
	})
	httpapi.Handle(s, spec.MoveName, func(_ context.Context, r spec.PlaceNameRequest) (*spec.ExplainView, error) {
		return nil, n.note("move %s %q %s", r.Type, r.Name, r.Node)
	})
	httpapi.Handle(s, spec.PinName, httpapi.NoReply(func(_ context.Context, r spec.PlaceNameRequest) error {
		return n.note("pin %s %q %s", r.Type, r.Name, r.Node)
	}))
}
