package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/droverhq/drover/internal/api/httpapi"
)

// DropType drops a type. Without confirm it only returns the type's status.
func (c *Client) DropType(ctx context.Context, t string, confirm bool) (httpapi.DropView, error) {
	r := request{method: http.MethodPost, path: "/cluster/types/" + url.PathEscape(t) + "/drop"}
	if confirm {
		r.query = url.Values{"confirm": {"1"}}
	}
	body, err := c.do(ctx, r)
	if err != nil {
		return httpapi.DropView{}, err
	}
	return decode[httpapi.DropView](c, body)
}
