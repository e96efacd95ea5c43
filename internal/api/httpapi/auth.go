package httpapi

import (
	"crypto/sha256"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"sync/atomic"

	"github.com/droverhq/drover/internal/base/problem"

	"github.com/droverhq/drover/internal/config"
)

// guard decides who may do what.
type guard struct {
	tokens   atomic.Pointer[tokenSet]
	loopback bool   // the listener is on loopback only
	host     string // of http.address
}

// tokenSet is the valid tokens at one time. It is immutable.
type tokenSet struct {
	admin, read, client digests
	names               map[[sha256.Size]byte]string        // of the tokens that have one
	scopes              map[[sha256.Size]byte]*config.Scope // likewise
	required            bool
	replaced            chan struct{} // closed once another set is in force
}

// digests are the hashes of a role's tokens. The time of a lookup depends only on hashes, so it does not tell how much
// of a token is right.
type digests map[[sha256.Size]byte]bool

func digestsOf(tokens []config.Secret) digests {
	d := make(digests, len(tokens))
	for _, token := range tokens {
		d[sha256.Sum256([]byte(token.Reveal()))] = true
	}
	return d
}

func newTokenSet(t config.Tokens, required bool) *tokenSet {
	names := map[[sha256.Size]byte]string{}
	for token, name := range t.Names {
		names[sha256.Sum256([]byte(token.Reveal()))] = name
	}
	scopes := map[[sha256.Size]byte]*config.Scope{}
	for token, scope := range t.Scopes {
		scopes[sha256.Sum256([]byte(token.Reveal()))] = scope
	}
	return &tokenSet{
		admin: digestsOf(t.Admin), read: digestsOf(t.Read), client: digestsOf(t.Client),
		names: names, scopes: scopes, required: required, replaced: make(chan struct{}),
	}
}

// scopeOf returns the scope of a request's token, or nil if it has none or the route needs no token.
func (t *tokenSet) scopeOf(r *http.Request, need access) *config.Scope {
	if len(t.scopes) == 0 || need == public {
		return nil
	}
	given, _ := bearerDigest(r)
	return t.scopes[given]
}

func newGuard(c config.HTTP) *guard {
	host, _, err := net.SplitHostPort(c.Address)
	if err != nil {
		host = c.Address
	}
	g := &guard{loopback: isLoopback(host), host: host}
	g.tokens.Store(newTokenSet(c.Tokens(config.Tokens{}), c.HasTokens()))
	return g
}

// SetTokens replaces the valid tokens; the server does not read token files itself. Watches, event streams and
// streamed batches end if their token no longer allows them, and other requests in flight finish. A server that has
// required a token always will, even if t is empty. Calls must not overlap.
func (s *Server) SetTokens(t config.Tokens) {
	old := s.guard.tokens.Load()
	s.guard.tokens.Store(newTokenSet(t, old.required || !t.Empty()))
	close(old.replaced)
}

// check returns the problem of a request that may not use a route.
func (g *guard) check(c *call, need access) *problem.Error {
	return g.checkWith(g.tokens.Load(), c, need)
}

// checkStream is check for a request that does not end by itself. Check again when the channel is closed.
func (g *guard) checkStream(c *call, need access) (<-chan struct{}, error) {
	tokens := g.tokens.Load()
	if denied := g.checkWith(tokens, c, need); denied != nil {
		return tokens.replaced, denied
	}
	return tokens.replaced, nil
}

// stillAllows reports whether a call would be accepted again, with the same scope.
func (g *guard) stillAllows(c *call) bool {
	tokens, need := g.tokens.Load(), c.route.access
	if tokens == c.tokens {
		return true
	}
	if g.checkWith(tokens, c, need) != nil || !reflect.DeepEqual(tokens.scopeOf(c.r, need), c.scope) {
		return false
	}
	c.tokens = tokens
	return true
}

func (g *guard) checkWith(tokens *tokenSet, c *call, need access) *problem.Error {
	r := c.r
	if !tokens.required {
		return g.checkSite(r)
	}
	if need == public {
		return nil
	}
	given, ok := bearerDigest(r)
	if !ok {
		return &problem.Error{
			Kind:   problem.Unauthorized,
			Detail: "the request carries no bearer token",
			Hint:   "send Authorization: Bearer …, or give the command line --token or DROVER_TOKEN",
		}
	}
	// Always all three, so that the time does not tell the role.
	isAdmin, isRead, isClient := tokens.admin[given], tokens.read[given], tokens.client[given]
	switch {
	case !isAdmin && !isRead && !isClient:
		return &problem.Error{
			Kind:   problem.Unauthorized,
			Detail: "the token is not known",
			Hint:   "use a token of http.tokens in the configuration of the node at " + quote(r.Host),
		}
	case tokens.scopes[given] != nil && (need == client || need == anyToken):
		return checkScope(tokens.scopes[given], c)
	case !isAdmin && c.route != nil && c.route.forWorkers: // a worker attracts traffic
		return errNoWorkerScope
	case isAdmin, need == anyToken, isRead && need == read, isClient && need == client:
		return nil
	case isClient:
		p := &problem.Error{
			Kind:   problem.Forbidden,
			Detail: "the client token allows only /entities, /indexes, /batches, /shards and /cluster/map/{type}",
		}
		if tokens.scopes[given] != nil {
			p.Detail = "the token's scope does not allow this request"
		}
		if need == read {
			p.Hint = "use the read token or the admin token"
		} else if c.route != nil && c.route.pattern == routerPattern {
			p.Detail = `this node has no router of that name with access = "client"`
			p.Hint = "check the name, set that in its [[router]], or use the admin token"
		}
		return p
	}
	p := &problem.Error{Kind: problem.Forbidden, Detail: "the read token does not allow changes"}
	if r.Method == http.MethodGet {
		p.Detail = "the read token may not see the data of entities"
	} else if need == client && r.Method != http.MethodPatch {
		p.Detail = "the read token may not send messages to entities, not even those that only read"
	}
	if need == client {
		p.Hint = "use the client token or the admin token"
	}
	return p
}

// bearerDigest returns the hash of a request's token, and whether it has one.
func bearerDigest(r *http.Request) ([sha256.Size]byte, bool) {
	scheme, bearer, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return sha256.Sum256([]byte(strings.TrimSpace(bearer))), strings.EqualFold(scheme, "bearer") && bearer != ""
}

// identify returns the role and the name of a request's token. Both are empty unless the token is valid.
func (g *guard) identify(r *http.Request) (role, name string) {
	tokens := g.tokens.Load()
	given, ok := bearerDigest(r)
	for role, valid := range map[access]digests{admin: tokens.admin, read: tokens.read, client: tokens.client} {
		if ok && valid[given] {
			return role.String(), tokens.names[given]
		}
	}
	return "", ""
}

// checkSite keeps other sites' pages out where no token does. A page of another site
// can make a browser on this machine send requests here (Origin tells), or let its own
// name resolve to loopback and so read the answers too (Host tells: DNS rebinding).
func (g *guard) checkSite(r *http.Request) *problem.Error {
	// A load balancer's health check may have no Host. A browser always sends one.
	isProbe := r.Host == "" && (r.URL.Path == "/healthz" || r.URL.Path == "/readyz")
	if g.loopback && !isProbe {
		if host := hostOf(r.Host); !isLoopback(host) && !strings.EqualFold(host, g.host) {
			return &problem.Error{
				Kind:   problem.ForeignOrigin,
				Detail: "without a token, this node accepts only a loopback host, not " + quote(r.Host),
			}
		}
	}
	for _, origin := range r.Header.Values("Origin") {
		u, err := url.Parse(origin)
		if err != nil || u.Host == "" || !strings.EqualFold(u.Host, r.Host) {
			return &problem.Error{
				Kind:   problem.ForeignOrigin,
				Detail: "the request comes from a page of " + quote(origin) + ", another site",
				Hint:   "without a token only this node's own pages may send requests: set http.tokens.admin",
			}
		}
	}
	return nil
}

func hostOf(hostport string) string {
	if host, _, err := net.SplitHostPort(hostport); err == nil {
		return host
	}
	return strings.Trim(hostport, "[]")
}

func isLoopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}
