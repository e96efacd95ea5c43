// Package remote calls the code of a service over HTTP.
//
// A call writes its request and reads the answer on the caller's goroutine. http.Transport would hand both to
// goroutines of the connection, and a single caller would wait for those on every turn: in BenchmarkCall, its round
// trip takes about 1.7 times as long. The package starts no goroutine, follows no redirect and uses no proxy.
package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/droverhq/drover/internal/base/cafile"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/net/reach"
)

// Config describes the endpoint of a service.
type Config struct {
	URL      string
	Secrets  func() [][]byte  // each signs a call; nil: calls are not signed
	CA       string           // path of a PEM file; empty: the system's roots
	Insecure bool             // permits plain HTTP and unsigned calls beyond loopback
	Conns    int              // idle connections to keep; 0: 4
	Network  reach.Network    // nil: the machine's
	Now      func() time.Time // the cluster's time; nil: the machine's
}

// Client is a contract.Code. It opens as many connections as it has concurrent calls.
type Client struct {
	url     string
	network reach.Network
	address string // host:port
	head    string // of every request, up to the value of Content-Length
	tls     *tls.Config
	ca      string // path of the CA file
	secrets func() [][]byte
	maxIdle int

	now          func() time.Time
	machineClock atomic.Bool // the service has last accepted the machine's time, and not the cluster's

	mu     sync.Mutex
	roots  *x509.CertPool
	idle   []*conn
	closed bool
}

// New checks the configuration. It does not connect.
func New(cfg Config) (*Client, error) {
	u, err := url.Parse(cfg.URL)
	switch { // The URL is not quoted, since it may hold a password.
	case err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" || u.Fragment != "" ||
		strings.Contains(u.RequestURI(), " "):
		return nil, errors.New(`the URL of the service is invalid: want one such as "http://127.0.0.1:9000/"`)
	case u.User != nil:
		return nil, errors.New("the URL of the service has a user or password: remove it, and use a secret file")
	case cfg.Insecure || isLoopback(u.Hostname()):
	case u.Scheme != "https":
		return nil, fmt.Errorf("%s is not loopback: use https, or set insecure to permit plain HTTP", u.Host)
	case cfg.Secrets == nil || len(cfg.Secrets()) == 0:
		return nil, fmt.Errorf("%s is not loopback: set a secret file, or set insecure to permit unsigned calls",
			u.Host)
	}
	c := &Client{
		url: cfg.URL, network: cmp.Or(cfg.Network, reach.OS), ca: cfg.CA, secrets: cfg.Secrets, maxIdle: cfg.Conns,
		now: cfg.Now,
	}
	if c.maxIdle <= 0 {
		c.maxIdle = 4
	}
	c.head = "POST " + u.RequestURI() + " HTTP/1.1\r\nHost: " + u.Host +
		"\r\nUser-Agent: drover\r\nContent-Type: application/json\r\nContent-Length: "
	port := "80"
	if u.Scheme == "https" {
		port = "443"
		c.tls = &tls.Config{ServerName: u.Hostname(), MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
		if c.roots, err = LoadCA(cfg.CA); err != nil {
			return nil, err
		}
	}
	if u.Port() != "" {
		port = u.Port()
	}
	c.address = net.JoinHostPort(u.Hostname(), port)
	return c, nil
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

// LoadCA reads a PEM file of certificates. An empty path gives nil, which stands for the system's roots.
func LoadCA(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	pem, err := reload.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA of the service: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(cafile.WithoutBOM(pem)) {
		return nil, fmt.Errorf("%s has no certificate: want the service's CA in PEM format", path)
	}
	return pool, nil
}

// Call posts a request and returns the answer. A status other than 200 is a *StatusError, and an answer of more than
// contract.MaxBody bytes is a *contract.Fault. If ctx ends first, the error wraps ctx.Err().
func (c *Client) Call(ctx context.Context, request []byte) ([]byte, error) {
	answer, _, err := c.CallRelease(ctx, request)
	return answer, err
}

// CallRelease implements contract.ReleaseNamer.
func (c *Client) CallRelease(ctx context.Context, request []byte) ([]byte, string, error) {
	var release string
	answer, err := c.callWithEitherClock(ctx, request, &release)
	if s, ok := errors.AsType[*StatusError](err); ok && s.turnedAway() {
		err = contract.NotRun(err)
	}
	if err != nil && ctx.Err() != nil {
		return nil, "", fmt.Errorf("no answer from %s: %w", c.address, ctx.Err())
	}
	return answer, release, err
}

// callWithEitherClock repeats a refused call with the other time, if the machine's differs from the cluster's. A
// service on this machine shares its wrong clock, and one elsewhere does not.
func (c *Client) callWithEitherClock(ctx context.Context, request []byte, release *string) ([]byte, error) {
	var offset time.Duration
	if c.secrets != nil && c.now != nil {
		offset = time.Until(c.now()).Round(time.Second)
	}
	if offset == 0 {
		return c.call(ctx, request, 0, release)
	}
	first, second := offset, time.Duration(0)
	if c.machineClock.Load() {
		first, second = second, first
	}
	answer, err := c.call(ctx, request, first, release)
	refusal, refused := errors.AsType[*StatusError](err)
	if refused && refusal.Code == http.StatusUnauthorized {
		answer, err = c.call(ctx, request, second, release)
		if err == nil {
			c.machineClock.Store(second == 0)
		}
	}
	return answer, err
}

// staleWithin is how soon a connection breaks if the service had already closed it. After a later break, an effect's
// handler has probably run, so the attempt has failed.
const staleWithin = 250 * time.Millisecond

// call signs the request with the machine's time plus offset.
func (c *Client) call(ctx context.Context, request []byte, offset time.Duration, release *string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// When an idle connection breaks, it is unknown whether a handler has run. An attempt that counts against a limit
	// could then be neither repeated nor counted, so it gets a connection of its own.
	attempt := contract.AttemptOf(ctx)
	var cn *conn
	if !attempt.Limited {
		cn = c.take()
	}
	sent := cn != nil
	if sent {
		began := time.Now()
		answer, unanswered, err := c.exchange(ctx, cn, request, offset, release)
		if !unanswered || ctx.Err() != nil || !attempt.Deadline.IsZero() && time.Since(began) >= staleWithin {
			return answer, err
		}
		// The service has probably closed the idle connection. A request may be repeated until its deadline.
	}
	cn, err := c.dial(ctx, attempt.Deadline)
	if err != nil && !sent && !attempt.Expired() {
		return nil, contract.NotRun(err)
	} else if err != nil {
		return nil, err
	}
	began := time.Now()
	answer, unanswered, err := c.exchange(ctx, cn, request, offset, release)
	// A socket that is closed with unread data sends a reset, as do those in the backlog of a service that stops.
	reset := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	if unanswered && reset && !sent && time.Since(began) < staleWithin {
		return nil, contract.NotRun(err)
	}
	return answer, err
}

func (c *Client) dial(ctx context.Context, deadline time.Time) (*conn, error) {
	if !deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	nc, err := c.network.Dial(ctx, c.address)
	if err == nil && c.tls != nil {
		secure := tls.Client(nc, c.tlsConfig())
		if err = secure.HandshakeContext(ctx); err != nil {
			nc.Close()
		}
		nc = secure
	}
	if err != nil {
		return nil, fmt.Errorf("cannot connect to %s: %w", c.address, cause(err))
	}
	return newConn(nc), nil
}

// tlsConfig reads the CA file again for a new connection. While the file is unusable, the last good contents apply.
func (c *Client) tlsConfig() *tls.Config {
	roots, err := LoadCA(c.ca)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.roots = roots
	}
	config := c.tls.Clone()
	config.RootCAs = c.roots
	return config
}

// cause strips the addresses from a network error, so that equal failures have equal texts.
func cause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op != "remote error" {
		return op.Err
	}
	return err
}

// maxAge is how long a connection gets new calls, so that the load spreads to replicas that are added. It is also below
// the idle time after which NAT gateways and load balancers forget a connection without notice.
const maxAge = 20 * time.Second

// take returns the connection that was used last, or nil.
func (c *Client) take() *conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.idle) > 0 {
		last := len(c.idle) - 1
		cn := c.idle[last]
		c.idle[last], c.idle = nil, c.idle[:last]
		if time.Now().Before(cn.expires) {
			return cn
		}
		cn.close()
	}
	return nil
}

func (c *Client) put(cn *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || len(c.idle) >= c.maxIdle {
		cn.close()
		return
	}
	c.idle = append(c.idle, cn)
}

// Close closes the idle connections. Calls under way finish, and then close theirs.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.CloseIdle()
	return nil
}

// CloseIdle closes the idle connections, so that the next call may reach another replica.
func (c *Client) CloseIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cn := range c.idle {
		cn.close()
	}
	c.idle = nil
}

// StatusError is an HTTP status other than 200.
type StatusError struct {
	Address string
	Code    int
	Reason  string      // the service's own explanation; may be empty
	Cause   reason.Code // from contract.ReasonHeader
}

func (e *StatusError) Error() string {
	text := strings.TrimSpace(fmt.Sprintf("%s answered %d %s", e.Address, e.Code, http.StatusText(e.Code)))
	if e.Reason != "" && e.Reason != http.StatusText(e.Code) {
		text += fmt.Sprintf(" (%q)", e.Reason)
	}
	switch {
	case e.UnknownEffect():
		return text + ": deploy code that has the effect, or end it with drover entity skip " +
			"(for a feed, correct the name with drover cluster set)"
	case e.Code == http.StatusUnauthorized || e.Code == http.StatusForbidden:
		return text + ": check that node and service share a secret, and that their clocks agree"
	case e.Code == http.StatusNotFound || e.Code == http.StatusMethodNotAllowed:
		return text + ": check the path of the URL"
	case e.Code/100 == 3:
		return text + ": redirects are not followed, so use the final URL"
	}
	return text
}

// Transient reports whether the status says nothing about the turns in the request, as with overload or a gateway's
// failure.
func (e *StatusError) Transient() bool {
	switch e.Code {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusRequestTimeout,
		http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}

// UnknownEffect reports whether a service library has answered that the code has no effect of the requested name.
func (e *StatusError) UnknownEffect() bool {
	return (e.Code == http.StatusNotFound || e.Code == http.StatusInternalServerError) &&
		reason.OfService(e.Cause, e.Reason) == reason.UnknownEffect
}

// turnedAway reports whether the status says that no handler has got the request.
func (e *StatusError) turnedAway() bool {
	switch e.Code {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusTooManyRequests:
		return true
	case http.StatusInternalServerError: // it may be an older replica
		return e.UnknownEffect()
	case http.StatusServiceUnavailable: // middleware and proxies also send it after they have started a handler
		cause := reason.OfService(e.Cause, e.Reason)
		return cause == reason.Stopping || cause == reason.Overloaded
	}
	return false
}
