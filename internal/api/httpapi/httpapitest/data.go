package httpapitest

import (
	"context"
	"io"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
)

// data serves the routes for states with fixed replies.
type data struct{ n *Node }

func (n *Node) registerData(s *httpapi.Server) {
	s.HandleData(data{n})
}

// Export writes Archive, also if it then fails with Err.
func (d data) Export(ctx context.Context, _ spec.ExportRequest, to io.Writer) error {
	return d.n.Backup(ctx, to, false)
}
