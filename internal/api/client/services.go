package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/service/deploy"
)

// Services lists the services with their code.
func (c *Client) Services(ctx context.Context) (deploy.ServicesView, error) {
	return get[deploy.ServicesView](ctx, c, "/cluster/services", nil)
}

// ServiceDifferences returns the latest differences of a service's shadow.
func (c *Client) ServiceDifferences(ctx context.Context, typ string) (deploy.ServiceDifferencesView, error) {
	return get[deploy.ServiceDifferencesView](ctx, c, "/cluster/services/"+segment(typ)+"/differences", nil)
}

// ChangeService changes the code of a service.
func (c *Client) ChangeService(ctx context.Context, change deploy.Change, u deploy.Upload) (deploy.ServiceView, error) {
	r := request{
		method: http.MethodPost, path: "/cluster/services/" + segment(string(change.Type)),
		query: url.Values{}, header: http.Header{}, timeout: httpapi.SwapTimeout + 10*time.Second,
	}
	for name, on := range map[string]bool{
		"shadow": change.Op == deploy.Shadow, "one_way": change.OneWay, "force": change.Force,
	} {
		if on {
			r.query.Set(name, "1")
		}
	}
	switch change.Op {
	case deploy.Promote:
		r.path += "/promote"
	case deploy.Rollback:
		r.path += "/rollback"
	case deploy.EndShadow:
		r.method, r.path = http.MethodDelete, r.path+"/shadow"
	default:
		if err := putCode(&r, change, u); err != nil {
			return deploy.ServiceView{}, err
		}
	}
	body, err := c.do(ctx, r)
	if err != nil {
		return deploy.ServiceView{}, err
	}
	return decode[deploy.ServiceView](c, body)
}

func putCode(r *request, change deploy.Change, u deploy.Upload) (err error) {
	r.method = http.MethodPut
	if u.Module != nil {
		r.contentType, r.body = "application/wasm", u.Module
		r.query.Set("source", change.Code.Source)
		for _, s := range u.Signatures {
			r.header.Set(httpapi.SignatureHeader, s.String())
		}
		return nil
	}
	body := httpapi.ServiceBody{URL: change.Code.URL, File: change.Code.URL == ""}
	if d := digest.Digest(change.Code.Module); d != (digest.Digest{}) {
		body = httpapi.ServiceBody{Digest: d.String()}
	}
	r.contentType = "application/json"
	r.body, err = json.Marshal(body)
	return err
}
