// Package client talks to a node's HTTP API, for the command line. It owns addresses,
// tokens and the decoding of problems; what the answers mean is internal/api/spec's.
package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/net/reach"
)

// DefaultAddress is where the shipped node.toml listens.
const DefaultAddress = "http://127.0.0.1:8080"

// maxAnswer bounds what is read of an answer: a million shards.
const maxAnswer = 512 << 20

// Client sends requests to one node.
type Client struct {
	base  string
	token string
	http  *http.Client
}

// New makes a client. The address is host:port or an http or https URL; the token may be empty.
func New(address, token string) (*Client, error) {
	text := address
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	if strings.Contains(address, "@") { // no host has one: it ends a user and a password, which are not for showing
		return nil, errors.New("the address contains a user or password, but nodes accept only tokens")
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("address %q is neither host:port nor an http URL", address)
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, errors.New("the token contains spaces, line breaks or other invalid characters")
	}
	return &Client{base: strings.TrimRight(u.String(), "/"), token: token, http: &http.Client{
		// A redirect is never an answer of a node, and would take the token along.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// KeepConnections lets n concurrent requests reuse their connections. Call it after Trust, and before any request.
func (c *Client) KeepConnections(n int) {
	if t, ok := cmp.Or(c.http.Transport, http.DefaultTransport).(*http.Transport); ok {
		t = t.Clone()
		t.MaxIdleConnsPerHost = n
		c.http.Transport = t
	}
}

// Address gives the base URL.
func (c *Client) Address() string { return c.base }

// Error is a problem that the node answered with.
type Error struct{ wire.Problem }

// Error returns the detail, and then a line for each finding or, if there is none, the title.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(Printable(cmp.Or(e.Detail, e.Title)))
	if len(e.Known) > 0 {
		b.WriteString("; available: " + Printable(strings.Join(e.Known, ", ")))
	}
	if e.Detail != "" && len(e.Findings) == 0 {
		b.WriteString(" (" + Printable(e.Title) + ")")
	}
	for _, f := range e.Findings {
		b.WriteString("\n  " + Printable(f.Severity+": "+f.Rule+": "+f.Message))
		if f.Fix != "" {
			b.WriteString("\n    fix: " + Printable(f.Fix))
		}
	}
	return b.String()
}

// Hint gives the next step; it may be empty.
func (e *Error) Hint() string { return Printable(e.Problem.Hint) }

// UnreachableError says that no node answered.
type UnreachableError struct {
	Address string
	Err     error
}

// Error names the address.
func (e *UnreachableError) Error() string {
	if cause, _ := explainTLS(e.Address, e.Err); cause != "" {
		return cause
	}
	if reach.Refused(e.Err) {
		return "no node listens at " + e.Address
	}
	cause := e.Err
	if u, ok := errors.AsType[*url.Error](cause); ok {
		cause = u.Err
	}
	return fmt.Sprintf("no reply from %s: %v", e.Address, cause)
}

func (e *UnreachableError) Unwrap() error { return e.Err }

// Hint gives the next step.
func (e *UnreachableError) Hint() string {
	if _, hint := explainTLS(e.Address, e.Err); hint != "" {
		return hint
	}
	if _, ok := errors.AsType[*net.DNSError](e.Err); ok {
		return "check the name in --address or DROVER_ADDRESS"
	}
	if op, ok := errors.AsType[*net.OpError](e.Err); ok && op.Op == "dial" || reach.Refused(e.Err) {
		return "start a node with 'drover run', or name another one with --address or DROVER_ADDRESS"
	}
	return "the node may be busy or stopped; " + unknownOutcome
}

const unknownOutcome = "the request may have been executed, so check before you repeat a change that has no " +
	"idempotency key"

// request is one request. The path is escaped.
type request struct {
	method, path string
	query        url.Values
	contentType  string
	body         []byte
	stream       io.Reader // in the place of body, of any size
	header       http.Header
	timeout      time.Duration
	also         []int // statuses whose body is a reply too, besides those of success
}

// do sends a request and gives the body of a 2xx answer. Errors: *Error, *UnreachableError.
func (c *Client) do(ctx context.Context, r request) ([]byte, error) {
	if r.timeout == 0 {
		r.timeout = time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	resp, err := c.send(ctx, r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return c.bodyOf(resp, r.also...)
}

// send sends a request, and waits for the head of its answer.
func (c *Client) send(ctx context.Context, r request) (*http.Response, error) {
	target := c.base + r.path
	if len(r.query) > 0 {
		target += "?" + r.query.Encode()
	}
	if r.stream == nil {
		r.stream = bytes.NewReader(r.body)
	}
	req, err := http.NewRequestWithContext(ctx, r.method, target, r.stream)
	if err != nil {
		return nil, err
	}
	for name, values := range r.header {
		req.Header[name] = values
	}
	req.Header.Set("User-Agent", spec.CLIAgent)
	if r.contentType != "" {
		req.Header.Set("Content-Type", r.contentType)
	}
	if strings.Contains(r.path, "%") { // a proxy may decode it
		req.Header.Set("Drover-Path", r.path)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, &UnreachableError{Address: c.base, Err: err}
	}
	return resp, nil
}

// bodyOf reads an answer. Any status but 2xx and also is an error.
func (c *Client) bodyOf(resp *http.Response, also ...int) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return nil, &UnreachableError{Address: c.base, Err: err}
	}
	if resp.StatusCode >= 200 && resp.StatusCode < 300 || slices.Contains(also, resp.StatusCode) {
		return body, nil
	}
	contentType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	var p Error
	if contentType == wire.ProblemType && json.Unmarshal(body, &p.Problem) == nil && p.Title != "" {
		return nil, &p
	}
	return nil, &StatusError{c.foreign(fmt.Sprintf("%s, %s", resp.Status, contentType)), resp.StatusCode}
}

// StatusError is an error response that is not from a node, but for example from a proxy.
type StatusError struct {
	error
	status int
}

// Hint gives the next step; it may be empty.
func (e *StatusError) Hint() string {
	if e.status < http.StatusInternalServerError {
		return ""
	}
	return "a proxy may have lost the node's reply; " + unknownOutcome
}

func (c *Client) foreign(what string) error {
	return fmt.Errorf("%s does not reply like a Drover node (%s)", c.base, Printable(what))
}

// fetch sends a request and decodes its reply.
func fetch[T any](ctx context.Context, c *Client, r request) (v T, err error) {
	body, err := c.do(ctx, r)
	if err != nil {
		return v, err
	}
	return decode[T](c, body)
}

func decode[T any](c *Client, body []byte) (v T, err error) {
	if err := json.Unmarshal(body, &v); err != nil {
		return v, c.foreign(err.Error())
	}
	return v, nil
}

// Printable keeps control characters of others out of a terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '\ufffd'
	}, s)
}
