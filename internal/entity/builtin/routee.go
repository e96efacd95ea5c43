package builtin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/droverhq/drover/internal/base/redact"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// Echo is a routee that answers with the message.
func Echo(_ context.Context, payload []byte) ([]byte, error) { return payload, nil }

// tellTimeout bounds what a service may take for a message that nobody waits for.
const tellTimeout = 30 * time.Second

// Post makes a routee that posts each message, which has to be JSON, to a URL, and answers with what comes
// back, JSON too. Any status but 2xx is an error, and so is an answer that comes after the deadline of the
// Ask, or of a Tell after 30 s. Where nobody listens the message was not begun. Errors name the node: on
// each the service may have the same address. conns is how many connections are kept open; end closes them.
func Post(node, target string, conns int) (f router.RouteeFunc, end func()) {
	t := &http.Transport{MaxIdleConnsPerHost: conns, IdleConnTimeout: time.Minute}
	client := &http.Client{Transport: t,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	service := fmt.Sprintf("the service of node %s at %s", node, redact.URL(target))
	return func(ctx context.Context, payload []byte) ([]byte, error) {
		if len(payload) == 0 || sharding.Format(payload[0]) != sharding.FormatJSON {
			return nil, fmt.Errorf("%w: this routee takes JSON alone", sharding.ErrBadMessage)
		}
		if _, has := ctx.Deadline(); !has {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, tellTimeout)
			defer cancel()
		}
		return post(ctx, client, service, target, payload[1:])
	}, t.CloseIdleConnections
}

func post(ctx context.Context, client *http.Client, service, target string, body []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	answer, err := client.Do(r)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok { // it begins with the method and the URL
			err = u.Err
		}
		if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
			return nil, fmt.Errorf("%w: %s cannot be reached: %w", router.ErrBusy, service, err)
		}
		return nil, fmt.Errorf("%s does not answer: %w", service, err)
	}
	defer answer.Body.Close()
	reply := bytes.NewBuffer([]byte{byte(sharding.FormatJSON)})
	if _, err := io.Copy(reply, io.LimitReader(answer.Body, protocol.MaxPayload)); err != nil {
		return nil, fmt.Errorf("the answer of %s did not arrive whole: %w", service, err)
	}
	text := reply.Bytes()[1:]
	switch {
	case answer.StatusCode < 200 || answer.StatusCode > 299:
		text = []byte(redact.Text(string(text), target))
		return nil, fmt.Errorf("%s says %s: %s", service, answer.Status,
			cmp.Or(string(bytes.TrimSpace(text[:min(len(text), 1000)])), "without a reason"))
	case len(text) == 0:
		return append(reply.Bytes(), "null"...), nil
	case reply.Len() > protocol.MaxPayload:
		return nil, fmt.Errorf("the answer of %s has more than %d bytes", service, protocol.MaxPayload-1)
	case !json.Valid(text):
		return nil, fmt.Errorf("%s has handled the message, but its reply is not JSON", service)
	}
	return reply.Bytes(), nil
}
