package remote

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/base/redact"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

const (
	maxHeader = 64 << 10 // bytes before the body of an answer
	maxCopied = 64 << 10 // a request up to this size is written with its header in one piece
	maxReason = 300      // characters

	reasonTimeout = 500 * time.Millisecond
)

// conn is an HTTP/1.1 connection. One call uses it at a time.
type conn struct {
	nc      net.Conn
	limit   io.LimitedReader
	in      *bufio.Reader
	out     []byte
	signer  signer
	expires time.Time
}

func newConn(nc net.Conn) *conn {
	cn := &conn{nc: nc, limit: io.LimitedReader{R: nc}, expires: time.Now().Add(maxAge - rand.N(maxAge/2))}
	cn.in = bufio.NewReaderSize(&cn.limit, 16<<10)
	return cn
}

// close does not block: it skips the closing alert of TLS.
func (cn *conn) close() {
	nc := cn.nc
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	_ = nc.Close() // nothing is buffered
}

// exchange makes a call, and then keeps or closes the connection. unanswered reports that the connection ended without
// an answer to this request. It sets *release if there is one.
func (c *Client) exchange(ctx context.Context, cn *conn, request []byte, offset time.Duration, release *string) (
	answer []byte, unanswered bool, err error,
) {
	reusable := false
	stop := context.AfterFunc(ctx, cn.close)
	defer func() {
		if stop() && reusable {
			c.put(cn)
		} else {
			cn.close()
		}
	}()
	// A service that refuses a request may answer before it has read it all, so a failed write is followed by a read.
	written := c.write(ctx, cn, request, offset) == nil
	cn.limit.N = maxHeader
	if _, err := cn.in.Peek(1); err != nil {
		return nil, true, c.broken(err)
	}
	resp, err := http.ReadResponse(cn.in, nil)
	for err == nil && resp.StatusCode/100 == 1 {
		resp, err = http.ReadResponse(cn.in, nil)
	}
	if err != nil { // not wrapped: it quotes what was read
		return nil, false, fmt.Errorf("%s did not answer with valid HTTP: check the scheme and port of the URL",
			c.address)
	}
	if resp.StatusCode != http.StatusOK { // Some servers send 408 when they close an idle connection.
		err := &StatusError{Address: c.address, Code: resp.StatusCode, Reason: c.reason(cn, request, resp)}
		err.Cause = reason.Named(resp.Header.Get(contract.ReasonHeader))
		return nil, resp.StatusCode == http.StatusRequestTimeout, err
	}
	cn.limit.N = 8 * contract.MaxBody // leaves room for the framing of chunks
	if answer, err = c.readBody(resp); err != nil {
		return nil, false, err
	}
	*release = contract.ReleaseIn(resp.Header.Get(contract.ReleaseHeader))
	reusable = written && !resp.Close && cn.in.Buffered() == 0 && !contract.AttemptOf(ctx).Limited
	return answer, false, nil
}

// reason returns the first line of a plain-text error response. It returns none for a request with states, which a
// framework may have echoed.
func (c *Client) reason(cn *conn, request []byte, resp *http.Response) string {
	stateless := contract.HasOp(request, contract.OpDescribe) || contract.HasOp(request, contract.OpEffect)
	if !stateless || !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/plain") {
		return ""
	}
	cn.nc.SetDeadline(time.Now().Add(reasonTimeout))
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxHeader/2))
	if err != nil { // it may end within a credential
		return ""
	}
	line, _, _ := strings.Cut(strings.TrimSpace(redact.Text(string(body), c.url)), "\n")
	return fmt.Sprintf("%.*s", maxReason, strings.TrimSpace(line))
}

func (c *Client) write(ctx context.Context, cn *conn, request []byte, offset time.Duration) error {
	b := strconv.AppendInt(append(cn.out[:0], c.head...), int64(len(request)), 10)
	if c.secrets != nil {
		if secrets := c.secrets(); len(secrets) > 0 {
			now := time.Now().Add(offset) // machine clock: see callWithEitherClock
			b = cn.signer.append(append(b, "\r\n"+Header+": "...), secrets, now, request)
		}
	}
	if traceparent, tracestate := sharding.TraceOf(ctx); traceparent != "" { // only the call of an effect has one trace
		if b = append(append(b, "\r\ntraceparent: "...), traceparent...); tracestate != "" {
			b = append(append(b, "\r\ntracestate: "...), tracestate...)
		}
	}
	if contract.AttemptOf(ctx).Limited { // the service closes first, so that TIME_WAIT does not use up the node's ports
		b = append(b, "\r\nConnection: close"...)
	}
	b = append(b, "\r\n\r\n"...)
	if len(request) <= maxCopied {
		b, request = append(b, request...), nil
	}
	cn.out = b
	_, err := cn.nc.Write(b)
	if err == nil && request != nil {
		_, err = cn.nc.Write(request)
	}
	return err
}

func (c *Client) readBody(resp *http.Response) (body []byte, err error) {
	switch n := resp.ContentLength; {
	case n > contract.MaxBody:
		return nil, errTooLarge
	case n >= 0:
		body = make([]byte, n)
		_, err = io.ReadFull(resp.Body, body)
	default:
		body, err = io.ReadAll(io.LimitReader(resp.Body, contract.MaxBody+1))
	}
	switch {
	case err != nil:
		return nil, c.broken(err)
	case len(body) > contract.MaxBody:
		return nil, errTooLarge
	}
	return body, nil
}

var errTooLarge = &contract.Fault{Text: "the answer of the service is larger than 8 MiB"}

func (c *Client) broken(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s closed the connection before it had answered", c.address)
	}
	return fmt.Errorf("the connection to %s broke: %w", c.address, cause(err))
}
