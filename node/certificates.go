package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/sharding"
)

// loadCredentials loads the files of [tls], if there are any, and has them reloaded. The bundle is also watched on its
// own, so that it applies while a renewed certificate is being rejected.
func (n *Node) loadCredentials(context.Context, *startup) error {
	t := n.cfg.TLS
	if !t.Enabled() {
		return nil
	}
	all, err := reload.Open(n.reloader, "tls", []string{t.CA, t.Cert, t.Key}, n.parseCredentials)
	if err != nil {
		return &TLSError{nameKey(err, t)}
	}
	n.credentials.Store(all.Get())
	bundle, err := reload.Open(n.reloader, "tls.ca", []string{t.CA}, func(files [][]byte) (*pki.Credentials, error) {
		return n.credentials.Load().WithBundle(files[0], time.Now())
	})
	if err != nil {
		return &TLSError{err}
	}
	n.credentials.Store(bundle.Get())
	use := func(c *pki.Credentials) { // the reloader starts after the transport
		n.transport.SetCredentials(c)
		n.credentials.Store(c)
		n.logCredentials()
	}
	n.logCredentials()
	all.OnChange(use)
	bundle.OnChange(use)
	n.certificates.add(func() []pki.Validity { return n.credentials.Load().Validities() })
	return nil
}

func (n *Node) logCredentials() {
	c := n.credentials.Load()
	n.log.Info("loaded TLS certificates", "signed_by", c.IssuerName(), "trusts", fmt.Sprint(c.CAs()))
}

// trustedCAs returns the CAs that this node has loaded from tls.ca.
func (n *Node) trustedCAs() []pki.CA {
	if c := n.credentials.Load(); c != nil {
		return c.CAs()
	}
	return nil
}

// nameKey adds the key of node.toml to the error of a file that cannot be read.
func nameKey(err error, t config.TLS) error {
	if unread, ok := errors.AsType[*fs.PathError](err); ok {
		if unread.Path == t.CA {
			return fmt.Errorf("tls.ca: %w", err)
		}
		return fmt.Errorf("tls.cert and tls.key: %w", err)
	}
	return err
}

// parseCredentials parses the contents of tls.ca, tls.cert and tls.key, and checks that they are this node's.
func (n *Node) parseCredentials(files [][]byte) (*pki.Credentials, error) {
	own, err := pki.Parse(files[0], pki.Pair{Cert: files[1], Key: files[2]}, time.Now())
	if err != nil {
		return nil, err
	}
	return own, own.Identity.Certifies(n.cfg.Cluster, sharding.NodeID(n.cfg.Name), n.cfg.Roles)
}

// certificates lists the certificates that a node uses, for the expiry metrics and warnings. Start steps add to it.
type certificates []func() []pki.Validity

// add adds a source, which returns the certificates in use at the time of the call.
func (c *certificates) add(source func() []pki.Validity) { *c = append(*c, source) }

func (c *certificates) list() (all []pki.Validity) {
	for _, source := range *c {
		all = append(all, source()...)
	}
	return all
}

func (c *certificates) warnings() []string { return pki.Warnings(c.list(), time.Now()) }

// logExpiry logs each expiry warning once a day. Expiry breaks no established connection, so it would otherwise go
// unnoticed until the next restart or network fault.
func (n *Node) logExpiry(ctx context.Context) {
	daily := logging.Limiter{Every: 24 * time.Hour}
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		for _, w := range n.certificates.warnings() {
			if ok, _ := daily.Pass(w); ok {
				n.log.Warn("a certificate needs renewal", "detail", w)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
