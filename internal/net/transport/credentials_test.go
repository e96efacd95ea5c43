package transport

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// noGrace closes a connection as soon as one attempt to confirm it has failed.
func noGrace(c *Config) { c.grace, c.HandshakeTimeout = time.Nanosecond, patience }

func (n *node) renew(by *authority, trust ...*authority) {
	n.SetCredentials(by.credentials(identityOf(&n.cfg), trust...))
}

func TestRotationKeepsConnections(t *testing.T) { bubble.Test(t, testRotationKeepsConnections) }

func testRotationKeepsConnections(t *testing.T) {
	cas := []*authority{newAuthority(t), newAuthority(t), newAuthority(t)}
	a, b := start(t, "a", cas[0].secure, noGrace), start(t, "b", cas[0].secure, noGrace)
	meet(a, b)
	raft, err := a.DialRaft(t.Context(), b.Addr().String(), "b")
	require.NoError(t, err)
	accepted, err := b.Raft().Accept()
	require.NoError(t, err)
	go io.Copy(accepted, accepted)
	classes := []Class{Control, Data, Records, Snapshots}
	rows := []string{"opened"}
	use := func() {
		t.Helper()
		rows = append(rows, "frame x")
		for _, class := range classes {
			require.NoError(t, a.Send(b.member, class, []byte("x")))
			b.rec.untilIn(t, a.member, class, rows...)
		}
		_, err := b.Call(t.Context(), a.member, "m", nil)
		require.NoError(t, err)
		_, err = raft.Write([]byte("x"))
		require.NoError(t, err)
		_, err = raft.Read(make([]byte, 1))
		require.NoError(t, err)
	}
	use()

	// The third CA is there because connections must survive a second rotation too.
	for i, next := range cas[1:] {
		for _, step := range [][]*authority{{cas[i], next}, {next, cas[i]}, {next}} {
			for _, n := range []*node{a, b} {
				n.renew(step[0], step[1:]...)
				use()
				require.NoError(t, connect(t, a, b, Data, b.member))
				require.NoError(t, connect(t, b, a, Data, a.member))
				n.awaitReview()
				use()
			}
		}
	}
	assert.EqualValues(t, 1, b.Stats().Classes[Call].Connects)
}

// awaitReview returns once a review that began after the call has finished.
func (n *node) awaitReview() {
	for range 3 { // the channel holds one token
		n.review <- struct{}{}
	}
}

func TestRemovedCAEndsConnections(t *testing.T) {
	old, next := newAuthority(t), newAuthority(t)
	both := func(c *Config) { c.TLS = old.credentials(identityOf(c), next) }
	for name, change := range map[string]func(b *node){
		"not renewed": func(*node) {},
		"lost a role": func(b *node) {
			b.SetCredentials(next.credentials(pki.Identity{Cluster: "test", Node: "b", Roles: []string{"compute"}}))
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			a, b := start(t, "a", both, noGrace), start(t, "b", both)
			meet(a, b)
			require.NoError(t, a.Send(b.member, Data, []byte("x")))
			require.NoError(t, b.Send(a.member, Data, []byte("x")))
			a.rec.untilIn(t, b.member, Data, "opened", "frame x")
			b.rec.untilIn(t, a.member, Data, "opened", "frame x")
			change(b)
			a.renew(next)
			k := linkKey{b.member, Data}
			a.rec.until(t, "both directions end", func() bool { return a.rec.errs[k] != nil && a.rec.downs[k] != nil })
			a.rec.change(func() { assert.ErrorIs(t, a.rec.errs[k], errRevoked) })
		})
	}
}

// A second process with the old certificate has the name and incarnation of a node that was renewed.
func TestRenewedNodeConfirmsOnlyItsOwnConnections(t *testing.T) {
	bubble.Test(t, testRenewedNodeConfirmsOnlyItsOwnConnections)
}

func testRenewedNodeConfirmsOnlyItsOwnConnections(t *testing.T) {
	old, next := newAuthority(t), newAuthority(t)
	both := func(c *Config) { c.TLS = old.credentials(identityOf(c), next) }
	a, b := start(t, "a", both, noGrace), start(t, "b", both)
	twin := start(t, "b", both, func(c *Config) { c.Self = b.member })
	meet(a, b)
	require.NoError(t, b.Send(a.member, Data, []byte("x")))
	a.rec.untilIn(t, b.member, Data, "opened", "frame x")
	stale, err := twin.DialRaft(t.Context(), a.Addr().String(), "a")
	require.NoError(t, err)
	_, err = a.Raft().Accept()
	require.NoError(t, err)

	b.renew(next, old)
	a.renew(next)
	a.awaitReview()
	stale.SetDeadline(time.Now().Add(patience))
	_, err = stale.Read(make([]byte, 1))
	require.Error(t, err)
	assert.NotErrorIs(t, err, os.ErrDeadlineExceeded)
	require.NoError(t, b.Send(a.member, Data, []byte("y")))
	a.rec.untilIn(t, b.member, Data, "opened", "frame x", "frame y")
}

func TestErrorsBlameTheRightCertificate(t *testing.T) {
	bubble.Test(t, testErrorsBlameTheRightCertificate)
}

func testErrorsBlameTheRightCertificate(t *testing.T) {
	ca := newAuthority(t)
	log := &syncBuffer{}
	a := start(t, "a", ca.secure)
	b := start(t, "b", ca.secure, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	pair, err := ca.ca.Issue(identityOf(&b.cfg), nil, time.Now().Add(-pki.NodeValidity-time.Hour))
	require.NoError(t, err)
	expired := &pki.Credentials{Authorities: b.cfg.TLS.Authorities}
	expired.Certificate, err = tls.X509KeyPair(pair.Cert, pair.Key)
	require.NoError(t, err)
	b.SetCredentials(expired)

	err = connect(t, a, b, Data, b.member)
	assert.ErrorContains(t, err, `the peer's certificate (subject "CN=b,O=Drover", issuer "SERIALNUMBER=`)
	assert.ErrorContains(t, err, `,CN=test,O=Drover"): it expired`)
	assert.Contains(t, fmt.Sprint(a.Warnings()), `cannot connect to node "b": the peer's certificate`)
	require.Eventually(t, func() bool {
		return log.count("the peer rejects this node's certificate: the node certificate (tls.cert) has expired") > 0
	}, patience, time.Millisecond)

	b.renew(ca)
	assert.NoError(t, connect(t, a, b, Data, b.member))
}
