package deploy

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/sharding"
)

// After a swap, the cluster's code overrides that of the files. A node that starts with other code in its file than
// the last time swaps to that.

// FileCode identifies the code that node.toml names for a type. It is empty unless this node hosts such a service.
func (m *Manager) FileCode(t sharding.TypeName) string {
	h := m.hosts[t]
	if h == nil {
		return ""
	}
	at := locationOf(h.fileCode)
	if at.isModule() {
		return digest.Digest(h.fileCode.Module).String()
	}
	return fmt.Sprintf("url:%x", sha256.Sum256([]byte(at.url))) // its query may be a secret
}

// Revision returns a number that grows with each change of a type's code.
func (m *Manager) Revision(ctx context.Context, t sharding.TypeName) (uint64, error) {
	r, err := m.read(ctx, readRequest{Type: t})
	return r.Record.Seq, err
}

// SwapToFile swaps to the code in node.toml, unless that is active or each node runs the code of its own file.
func (m *Manager) SwapToFile(ctx context.Context, t sharding.TypeName) error {
	r, err := m.read(ctx, readRequest{Type: t})
	if err != nil {
		return err
	}
	code, active := m.hosts[t].fileCode, locationOf(r.Record.Active)
	if active == (location{}) || active == locationOf(code) {
		return nil
	}
	_, err = m.change(ctx, Change{Type: t, Op: Swap, Code: code, Revision: r.Record.Seq})
	return err
}
