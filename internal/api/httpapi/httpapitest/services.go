package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/sharding"
)

// Deployer implements httpapi.Node. The type counter is a service with previous code, a shadow and drift. Changes are
// noted in Calls.
func (n *Node) Deployer() httpapi.Deployer { return deployer{n} }

type deployer struct{ n *Node }

func service() spec.ServiceView {
	code := func(port, release string) spec.ServiceCodeView {
		return spec.ServiceCodeView{URL: "http://127.0.0.1:" + port + "/", Name: "cart", Release: release, Version: 1}
	}
	active := code("9001", "1.1")
	return spec.ServiceView{
		Type: "counter", Cause: "swap", Changed: new("2026-01-02T03:04:05Z"), Probation: true,
		Active: active, Previous: new(code("9000", "1.0")),
		Shadow: &spec.ServiceShadowView{
			ServiceCodeView: code("9002", "1.2"), Compared: 120, Different: 1, Skipped: 30,
			Commands: []spec.ServiceCommandView{{Command: "add", Compared: 120, Different: 1}},
		},
		Nodes: []spec.ServiceNodeView{
			{Node: "a", Running: &active, Drift: &spec.ServiceCodeView{URL: "http://127.0.0.1:9000/"}},
			{Node: "b", Error: "no reply: \x1b[2Jtimeout"},
		},
	}
}

func (d deployer) Services(context.Context) (spec.ServicesView, error) {
	return spec.ServicesView{Services: []spec.ServiceView{service()}}, d.n.Err
}

func (d deployer) Change(_ context.Context, c deploy.Change, u deploy.Upload) (spec.ServiceView, error) {
	op := map[deploy.Op]string{
		deploy.Swap: "swap", deploy.Shadow: "shadow", deploy.EndShadow: "end-shadow", deploy.Promote: "promote",
		deploy.Rollback: "rollback",
	}[c.Op]
	return service(), d.n.note("service %s %s url=%s digest=%x source=%s bytes=%d signatures=%d one-way=%t force=%t",
		op, c.Type, c.Code.URL, c.Code.Module[:1], c.Code.Source, len(u.Module), len(u.Signatures), c.OneWay, c.Force)
}

func (d deployer) Commands(context.Context, sharding.TypeName) (spec.ServiceCommandsView, error) {
	return spec.ServiceCommandsView{Unmeasured: []sharding.NodeID{"b"}, Commands: []spec.CommandStatsView{
		{Command: "add", Rate: 2, Turns: 120, Failed: 3, Refused: 2, Bad: 1, Timed: 120, P50Seconds: new(.0025)},
		{Command: "\x1b[2Jget", Rate: .1, Turns: 6, Unavailable: 6},
	}}, d.n.Err
}

func (d deployer) History(context.Context, sharding.TypeName) (spec.ServiceHistoryView, error) {
	stats := spec.ServiceStatsView{Turns: 120, Failed: 3, Calls: 100, P50Seconds: new(.0025)}
	return spec.ServiceHistoryView{Unmeasured: []sharding.NodeID{"b"}, Minutes: []spec.ServiceMinuteView{
		{Time: "2026-01-02T03:03:00Z"}, {Time: "2026-01-02T03:04:00Z", ServiceStatsView: stats},
	}}, d.n.Err
}

func (d deployer) Differences(context.Context, sharding.TypeName) (spec.ServiceDifferencesView, error) {
	return spec.ServiceDifferencesView{Differences: []spec.ServiceDifferenceView{{
		Time: "2026-01-02T03:04:06.000Z", Node: "a", ID: "ada", Command: "add", Message: "2", Path: "state.total",
		Active: "5", Shadow: "6",
	}}}, d.n.Err
}
