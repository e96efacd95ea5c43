package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/service/deploy"
)

// ChangeService changes the code of a service.
func (c *Client) ChangeService(ctx context.Context, change deploy.Change, u deploy.Upload) (spec.ServiceView, error) {
	switch t := change.Type; change.Op {
	case deploy.Promote:
		r := spec.PromoteServiceRequest{Type: t, OneWay: change.OneWay, Force: change.Force}
		r.AllowUnreadable = change.AllowUnreadable
		return Call(ctx, c, spec.PromoteService, r)
	case deploy.Rollback:
		r := spec.RollbackServiceRequest{Type: t, Force: change.Force, AllowUnreadable: change.AllowUnreadable}
		return Call(ctx, c, spec.RollbackService, r)
	case deploy.EndShadow:
		return Call(ctx, c, spec.EndServiceShadow, spec.EndServiceShadowRequest{Type: t})
	default:
		return c.putCode(ctx, change, u)
	}
}

func (c *Client) putCode(ctx context.Context, change deploy.Change, u deploy.Upload) (v spec.ServiceView, err error) {
	r := request{
		method: http.MethodPut, path: "/cluster/services/" + spec.Segment(string(change.Type)),
		query: url.Values{}, header: http.Header{}, timeout: spec.SwapTimeout + replyGrace,
	}
	for name, on := range map[string]bool{
		"shadow": change.Op == deploy.Shadow, spec.OneWayParam.Name: change.OneWay, spec.ForceParam.Name: change.Force,
		spec.UnreadableParam.Name: change.AllowUnreadable,
	} {
		if on {
			r.query.Set(name, "1")
		}
	}
	if u.Module != nil {
		r.contentType, r.body = "application/wasm", u.Module
		r.query.Set("source", change.Code.Source)
		for _, s := range u.Signatures {
			r.header.Set(spec.SignatureHeader, s.String())
		}
		return fetch[spec.ServiceView](ctx, c, r)
	}
	body := spec.ServiceBody{URL: change.Code.URL, File: change.Code.URL == ""}
	if d := digest.Digest(change.Code.Module); d != (digest.Digest{}) {
		body = spec.ServiceBody{Digest: d.String()}
	}
	r.contentType = "application/json"
	if r.body, err = json.Marshal(body); err != nil {
		return v, err
	}
	return fetch[spec.ServiceView](ctx, c, r)
}
