package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/sharding"
)

// Removing a CA from the bundle revokes its certificates, so connections that were made with them must end. In a
// correct rotation, however, every old connection is one of those, and closing it would fail the requests on it.
//
// So this node dials the peer under the new bundle, and asks it for the channel bindings (RFC 9266) of its connections
// to this node. A connection that the peer lists is its own, and counts from then on as made with the new certificate.
// The others are closed. A matching name and incarnation would not be enough: whoever has the old key can claim both.
const (
	methodBindings = "transport.bindings" // answered by the transport itself
	bindingLabel   = "EXPORTER-Channel-Binding"
	bindingSize    = 32
)

var errRevoked = errors.New("the CA of the peer's certificate was removed from tls.ca")

// evidence is the certificate chain for which a peer is trusted.
type evidence struct {
	chain []*x509.Certificate
	usage x509.ExtKeyUsage
	at    time.Time      // of the handshake; a later expiry ends no connection
	roots *x509.CertPool // the last bundle that accepted the chain
}

// evidenceOf returns the evidence of a handshake that has just finished, or nil without TLS.
func evidenceOf(c *conn, creds *pki.Credentials) *evidence {
	secure, ok := c.Conn.(*tls.Conn)
	if !ok {
		return nil
	}
	e := &evidence{
		chain: secure.ConnectionState().PeerCertificates, usage: x509.ExtKeyUsageServerAuth,
		at: time.Now(), roots: creds.Authorities,
	}
	if c.inbound {
		e.usage = x509.ExtKeyUsageClientAuth
	}
	return e
}

// holds reports whether the bundle of creds would have accepted the chain.
func (e *evidence) holds(creds *pki.Credentials) bool {
	if !e.roots.Equal(creds.Authorities) {
		if _, err := creds.Verify(e.chain, e.usage, e.at); err != nil {
			return false
		}
		e.roots = creds.Authorities
	}
	return true
}

// binding returns a value that both ends of a TLS connection share with no other connection, or nil.
func (c *conn) binding() []byte {
	secure, ok := c.Conn.(*tls.Conn)
	if !ok {
		return nil
	}
	state := secure.ConnectionState()
	b, _ := state.ExportKeyingMaterial(bindingLabel, nil, bindingSize) // TLS 1.3 always supports it
	return b
}

// SetCredentials replaces the certificate and the CA bundle of a transport that uses TLS. New handshakes use them at
// once. Established connections stay, unless the peer has no certificate that the new bundle accepts. The caller has
// checked that the certificate is this node's.
func (t *Transport) SetCredentials(creds *pki.Credentials) {
	if t.cfg.TLS == nil || creds == nil {
		panic("transport: TLS cannot be enabled or disabled while a node runs")
	}
	t.idMu.Lock()
	t.id.creds = creds
	t.idMu.Unlock()
	t.requestReview()
}

func (t *Transport) requestReview() {
	select {
	case t.review <- struct{}{}:
	default:
	}
}

// reviewLoop owns the evidence of all established connections. A peer has a grace period to confirm a connection,
// since it may reload its files a little later than this node.
func (t *Transport) reviewLoop() {
	var since map[*conn]time.Time // when each connection was first found in doubt
	var retry <-chan time.Time
	for {
		select {
		case <-t.review:
		case <-retry:
		case <-t.ctx.Done():
			return
		}
		creds := t.identity().creds
		doubted, byPeer := map[*conn]time.Time{}, map[sharding.Member][]*conn{}
		for _, c := range t.conns.find(func(*conn) bool { return true }) {
			if c.evidence.holds(creds) {
				continue
			}
			if doubted[c] = since[c]; since[c].IsZero() {
				doubted[c] = time.Now()
			}
			byPeer[c.peer.Member] = append(byPeer[c.peer.Member], c)
		}
		var wg sync.WaitGroup
		for _, conns := range byPeer {
			wg.Go(func() { t.reviewPeer(conns, doubted) })
		}
		wg.Wait()
		if since, retry = doubted, nil; len(doubted) > 0 {
			retry = time.After(t.cfg.grace / 10)
		}
	}
}

// reviewPeer renews the evidence of the connections that their peer confirms, and closes the overdue ones.
func (t *Transport) reviewPeer(conns []*conn, since map[*conn]time.Time) {
	peer := conns[0].peer
	fresh, roles, bindings, err := t.askBindings(peer)
	if err == nil {
		err = errors.New("the holder of the peer's new certificate did not open these connections, or has lost a role")
	}
	closed := 0
	for _, c := range conns {
		own := c.binding()
		listed := slices.ContainsFunc(bindings, func(b []byte) bool { return slices.Equal(b, own) })
		demoted := slices.ContainsFunc(c.peer.Roles, func(r string) bool { return !slices.Contains(roles, r) })
		switch {
		case listed && !demoted:
			c.evidence = fresh
		case time.Since(since[c]) >= t.cfg.grace && !c.ended.Load():
			c.abort(errRevoked)
			closed++
		}
	}
	if closed > 0 {
		t.log.Warn("closed connections whose certificate's CA was removed from tls.ca", "peer", peer.Member.Node,
			"connections", closed, "error", err)
	}
}

// askBindings authenticates a peer anew. It returns the evidence and the roles of that handshake, and the bindings of
// the peer's connections with this node.
func (t *Transport) askBindings(peer Peer) (e *evidence, roles []string, bindings [][]byte, err error) {
	addr, ok := t.address(peer.Member)
	if !ok {
		addr = peer.Addr
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.HandshakeTimeout)
	defer cancel()
	id := t.identity()
	c, answer, err := t.callOnce(ctx, &id, Target{Member: peer.Member, Addr: addr}, methodBindings, nil)
	if err != nil {
		return nil, nil, nil, err
	}
	return c.evidence, c.peer.Roles, slices.Collect(slices.Chunk(answer, bindingSize)), nil
}

// bindingsWith answers methodBindings.
func (t *Transport) bindingsWith(m sharding.Member) (answer []byte) {
	for _, c := range t.conns.find(func(c *conn) bool { return c.peer.Member == m }) {
		answer = append(answer, c.binding()...)
	}
	return answer
}

// peerCertificateError says why this node rejects a chain. The name in it is only the peer's claim.
func peerCertificateError(chain []*x509.Certificate, err error) error {
	if len(chain) == 0 {
		return fmt.Errorf("the peer's certificate: %w", err)
	}
	whose := fmt.Sprintf("the peer's certificate (subject %.100q, issuer %.100q)", chain[0].Subject, chain[0].Issuer)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return fmt.Errorf("%s is signed by an unknown authority: compare tls.ca on this node with tls.cert on the "+
			"peer", whose)
	}
	return fmt.Errorf("%s: %w", whose, err)
}

// ownCertificateError explains a TLS alert from the peer, which does not carry the reason.
func ownCertificateError(creds *pki.Credentials, alert error) error {
	if creds == nil || alert.Error() != "tls: bad certificate" { // crypto/tls does not export the type of alerts
		return alert
	}
	for _, v := range creds.Validities() {
		if now := time.Now(); now.After(v.NotAfter) {
			return fmt.Errorf("the peer rejects this node's certificate: %s", v.Warning(now))
		}
	}
	return fmt.Errorf("the peer rejects this node's certificate, which is valid here: check that the peer's tls.ca "+
		"has the CA %s, and that the clocks agree", creds.IssuerName())
}
