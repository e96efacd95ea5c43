package client

import (
	"context"
	"reflect"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/encoding/codec"
)

// replyGrace is added to the node's own timeout, so that its problem arrives before the client gives up.
const replyGrace = 10 * time.Second

// Call performs an operation. Errors: *Error, *UnreachableError.
func Call[Request, Reply any](ctx context.Context, c *Client, op spec.Op[Request, Reply], r Request) (Reply, error) {
	var none Reply
	req := request{method: op.Method, also: op.Also}
	req.path, req.query = op.Target(r)
	if op.Timeout > 0 {
		req.timeout = op.Timeout + replyGrace
	}
	if op.Body != nil {
		text, err := codec.JSON(nil, r) // a state is stored as it is written
		if err != nil {
			return none, err
		}
		if string(text) != "{}" {
			req.body, req.contentType = text, "application/json"
		}
	}
	body, err := c.do(ctx, req)
	_, reply := op.Types()
	if err != nil || reply == reflect.TypeFor[spec.None]() || reply.Kind() == reflect.Pointer && len(body) == 0 {
		return none, err
	}
	return decode[Reply](c, body)
}

// Get is Call for an operation without parameters.
func Get[Reply any](ctx context.Context, c *Client, op spec.Op[spec.None, Reply]) (Reply, error) {
	return Call(ctx, c, op, spec.None{})
}

// Do is Call for an operation without a result.
func Do[Request any](ctx context.Context, c *Client, op spec.Op[Request, spec.None], r Request) error {
	_, err := Call(ctx, c, op, r)
	return err
}
