package node

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/net/pki"
)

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
