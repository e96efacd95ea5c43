package httpapi

import (
	"crypto/sha256"
	"crypto/subtle"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"

	"github.com/droverhq/drover/internal/config"
)

// guard decides who may do what.
type guard struct {
	admin, read, client token
	hasTokens           bool
	loopback            bool   // the listener is on loopback only
	host                string // of http.address
}

// token is the digest of a configured token, so that a comparison tells nothing of its length either.
type token struct {
	digest [sha256.Size]byte
	set    bool
}

func tokenOf(s config.Secret) token {
	return token{digest: sha256.Sum256([]byte(s.Reveal())), set: s != ""}
}

// is compares in constant time.
func (t token) is(digest [sha256.Size]byte) bool {
	return subtle.ConstantTimeCompare(digest[:], t.digest[:]) == 1 && t.set
}

func newGuard(c config.HTTP) guard {
	host, _, err := net.SplitHostPort(c.Address)
	if err != nil {
		host = c.Address
	}
	return guard{
		admin: tokenOf(c.AdminToken), read: tokenOf(c.ReadToken), client: tokenOf(c.ClientToken),
		hasTokens: c.HasTokens(), loopback: isLoopback(host), host: host,
	}
}

// check returns the problem of a request that may not use a route.
func (g guard) check(r *http.Request, need access) *problem.Error {
	if !g.hasTokens {
		return g.checkSite(r)
	}
	if need == public {
		return nil
	}
	scheme, bearer, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "bearer") || bearer == "" {
		return &problem.Error{
			Kind:   problem.Unauthorized,
			Detail: "the request carries no bearer token",
			Hint:   "send Authorization: Bearer …, or give the command line --token or DROVER_TOKEN",
		}
	}
	given := sha256.Sum256([]byte(strings.TrimSpace(bearer)))
	isAdmin, isRead, isClient := g.admin.is(given), g.read.is(given), g.client.is(given) // always all three
	switch {
	case !isAdmin && !isRead && !isClient:
		return &problem.Error{
			Kind:   problem.Unauthorized,
			Detail: "the token is not known",
			Hint:   "use the token of http.tokens in this node's configuration",
		}
	case isAdmin, need == anyToken, isRead && need == read, isClient && need == client:
		return nil
	case isClient:
		return &problem.Error{
			Kind:   problem.Forbidden,
			Detail: "the client token allows only /entities and /cluster/map/{type}",
		}
	}
	p := &problem.Error{Kind: problem.Forbidden, Detail: "the read token may change nothing"}
	if r.Method == http.MethodGet {
		p.Detail = "the read token may not see the data of entities"
	}
	if need == client {
		p.Hint = "use the client token or the admin token"
	}
	return p
}

// checkSite keeps other sites' pages out where no token does. A page of another site
// can make a browser on this machine send requests here (Origin tells), or let its own
// name resolve to loopback and so read the answers too (Host tells: DNS rebinding).
func (g guard) checkSite(r *http.Request) *problem.Error {
	if g.loopback {
		if host := hostOf(r.Host); !isLoopback(host) && !strings.EqualFold(host, g.host) {
			return &problem.Error{
				Kind:   problem.ForeignOrigin,
				Detail: "without a token this node answers to loopback addresses alone, not to " + quote(r.Host),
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
