// Package client calls the entities of a Drover cluster over HTTP. A [Client] is a [sharding.System], so typed commands
// work through it as they do through an embedded node:
//
//	var Carts = durable.Type[Cart]("cart") // Cart and Add are those of package durable's overview
//
//	c, err := client.New(client.Config{Addresses: []string{"10.0.0.1:8080", "10.0.0.2:8080"}, Token: token})
//	…
//	items, err := Add.Ask(ctx, c, Carts.Ref("alice"), "tea")
//
// The client sends each message to the owner of its shard, retries where that is safe, and batches concurrent calls.
// All attempts of a call share the deadline of its context, or 30 seconds if there is none.
//
// # Errors
//
//   - Refused: the entity has answered with a *[sharding.EntityError]. A typed command returns a *durable.Error
//     instead, if the error has a code.
//   - Not done: [sharding.ErrUnavailable] may pass; under overload, the error is also [sharding.ErrOverloaded].
//     [sharding.ErrBadMessage], [sharding.ErrEntityID] and [sharding.ErrNoType] will not pass, nor will a rejected
//     token.
//   - Unknown: [sharding.ErrGone], [context.DeadlineExceeded] or [context.Canceled]. The message may have been handled.
package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/sharding"
)

// Config describes how to reach a cluster. Only Addresses is required.
type Config struct {
	// Addresses name nodes, or load balancers in front of them, as HOST:PORT or as URLs with the same scheme. The
	// client finds the other nodes through them.
	Addresses []string
	// Token is the cluster's http.tokens.client.
	Token string
	// TokenFunc is the alternative to Token for one that is rotated. It is called for each request, also concurrently,
	// and must be quick, like reading a file. Surrounding space is ignored. After an error, the request is retried.
	TokenFunc func() (string, error)
	// CAFile names a PEM file of the CAs to trust instead of the system's, and makes HTTPS the default scheme. New
	// reads it once.
	CAFile string
	// TLS configures HTTPS, and makes it the default scheme. With CAFile, it must have no RootCAs.
	TLS *tls.Config
	// HTTPClient replaces the built-in one, and excludes CAFile and TLS. Its transport should keep many idle
	// connections to each host, and it should have no Timeout.
	HTTPClient *http.Client
	// DisableRouting sends requests only to Addresses, whose nodes forward them.
	DisableRouting bool
	// DisableAutoKeys sends a call without an idempotency key unless its context has one. Durable entities then store
	// no record of it, and the client cannot retry it after an unknown outcome.
	DisableAutoKeys bool
	// Trace writes the W3C headers traceparent and tracestate of a call's context into a map, as an OpenTelemetry
	// propagator does. If it is nil or writes none, the client sends what [sharding.WithTrace] has set. Sampled calls
	// are not batched.
	Trace func(ctx context.Context, headers map[string]string)
}

// Client is safe for concurrent use. A program needs one for each cluster.
type Client struct {
	scheme    string
	seeds     []string // host:port
	isLocal   bool     // all seeds are loopback addresses, so advertised ones may be too
	authorize func(http.Header) error
	http      *http.Client
	transport *endpoint.Transport // that of http, or nil if the user owns it
	routing   bool
	autoKeys  bool
	inject    func(context.Context, map[string]string) // may be nil

	keyPrefix string // of automatic keys, which are numbered
	lastKey   atomic.Uint64
	owners    sync.Map // sharding.TypeName → *owners
	tables    sync.Map // sharding.TypeName → *table
	routers   sync.Map // string → *table

	life context.Context // ends with Close
	end  context.CancelFunc
}

var _ sharding.System = (*Client)(nil)

// New checks the configuration and returns a client. It does not connect yet.
func New(config Config) (*Client, error) {
	c := &Client{
		routing: !config.DisableRouting, autoKeys: !config.DisableAutoKeys, inject: config.Trace,
		keyPrefix: sharding.NewIncarnation().String() + "-",
	}
	nodes, err := endpoint.New(endpoint.Config{
		Addresses: config.Addresses, Token: config.Token, TokenFunc: config.TokenFunc, CAFile: config.CAFile,
		TLS: config.TLS, HTTPClient: config.HTTPClient,
	})
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	c.scheme, c.seeds, c.authorize, c.http = nodes.Scheme, nodes.Hosts, nodes.Authorize, nodes.HTTP
	c.isLocal = !slices.ContainsFunc(c.seeds, func(host string) bool { return !isLoopback(host) })
	if nodes.Transport != nil {
		c.transport = nodes.Transport
		c.transport.Template.WriteBufferSize, c.transport.Template.ReadBufferSize = 32<<10, 16<<10 // for batches
	}
	c.life, c.end = context.WithCancel(context.Background())
	return c, nil
}

// isLoopback reports whether a host with an optional port leads to the machine that connects to it.
func isLoopback(host string) bool {
	name := strings.TrimSuffix(strings.ToLower((&url.URL{Host: host}).Hostname()), ".")
	ip := net.ParseIP(name)
	return ip.IsLoopback() || ip.IsUnspecified() || name == "localhost" || strings.HasSuffix(name, ".localhost")
}

// Close ends the calls and watches in flight, and closes the connections. It always returns nil.
func (c *Client) Close() error {
	c.end()
	if c.transport != nil {
		c.http.CloseIdleConnections()
	}
	return nil
}

// Call sends a message as JSON and decodes the entity's answer into reply, which may be nil. For a durable entity, the
// message is {"COMMAND":MESSAGE}, such as map[string]int{"add": 1}. A [json.RawMessage] is taken as JSON text.
func (c *Client) Call(ctx context.Context, t sharding.TypeName, id string, message, reply any) error {
	text, err := encodeJSON(message)
	if err != nil {
		return err
	}
	answer, err := c.AskEntity(ctx, t, id, append([]byte{byte(sharding.FormatJSON)}, text...))
	if err != nil || reply == nil {
		return err
	}
	if err := json.Unmarshal(answer[1:], reply); err != nil {
		return fmt.Errorf("the entity has handled the message, but its reply does not fit %T: %w", reply, err)
	}
	return nil
}

// encodeJSON returns what json.Marshal does.
func encodeJSON(message any) ([]byte, error) {
	if raw, ok := message.(json.RawMessage); ok && isMarshaled(raw) {
		return bytes.Clone(raw), nil // a batch may still read it when a cancelled call has returned
	}
	text, err := json.Marshal(message)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
	}
	return text, nil
}

// isMarshaled reports whether json.Marshal, which is far slower, would leave a text as it is.
func isMarshaled(text []byte) bool {
	for _, escaped := range [...]string{"<", ">", "&", "\u2028", "\u2029"} {
		if bytes.Contains(text, []byte(escaped)) {
			return false
		}
	}
	return jsonscan.IsCompact(text)
}

// AskEntity implements [sharding.System]. A key from durable.WithKey or [sharding.WithCommand] names the same request
// as it does on an embedded node. An unknown outcome is retried only for durable entities, which store their keys.
func (c *Client) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	m := &message{typ: t, id: id, mode: modeAsk, payload: payload}
	if client, seq := sharding.CommandOf(ctx); !client.IsZero() || seq != 0 {
		m.key = fmt.Sprintf("%s-%d", client, seq)
	}
	return c.send(ctx, m)
}

// TellEntity implements [sharding.System]. It waits until a node has accepted the message, for at most 30 seconds.
// Delivery is at most once, so a message that may have been lost on the way is no error. Consecutive tells to an entity
// keep their order as long as they go to the same node.
func (c *Client) TellEntity(t sharding.TypeName, id string, payload []byte) error {
	_, err := c.send(context.Background(), &message{typ: t, id: id, mode: modeTell, payload: payload})
	if errors.Is(err, sharding.ErrGone) || errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

// StartEntity implements [sharding.System].
func (c *Client) StartEntity(ctx context.Context, t sharding.TypeName, id string) error {
	_, err := c.send(ctx, &message{typ: t, id: id, mode: modeStart})
	return err
}
