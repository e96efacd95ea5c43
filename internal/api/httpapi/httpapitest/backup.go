package httpapitest

import (
	"cmp"
	"context"
	"io"

	"github.com/droverhq/drover/sharding"
)

// Backup implements httpapi.Archivist. It writes Archive, also if it then fails with Err.
func (n *Node) Backup(_ context.Context, to io.Writer, _ bool) (err error) {
	if n.Archive != nil {
		_, err = to.Write(n.Archive)
	}
	return cmp.Or(err, n.Err)
}

// EncryptedBackup implements httpapi.Encrypter, without recipients.
func (n *Node) EncryptedBackup(ctx context.Context, to io.Writer, compress bool) error {
	return n.Backup(ctx, to, compress)
}

// Restore implements httpapi.Archivist. With Err it reads nothing.
func (n *Node) Restore(_ context.Context, from io.Reader, _ ...sharding.TypeName) error {
	if n.Err != nil {
		return n.Err
	}
	size, err := io.Copy(io.Discard, from)
	return cmp.Or(err, n.note("restore %d", size))
}

// RestoreHeld implements httpapi.Archivist.
func (n *Node) RestoreHeld(ctx context.Context, from io.Reader, only ...sharding.TypeName) error {
	return cmp.Or(n.note("hold"), n.Restore(ctx, from, only...))
}
