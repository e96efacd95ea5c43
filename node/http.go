package node

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/base/buildinfo"
	"github.com/droverhq/drover/internal/net/reach"
)

// listenHTTP takes the address of HTTP. Nobody is answered before all parts stand.
func (n *Node) listenHTTP(ctx context.Context, s *startup) error {
	at, err := n.listener(ctx, "http.address", n.cfg.HTTP.Address, n.cfg.HTTP.Advertise)
	if err != nil {
		return err
	}
	if s.http, err = httpapi.Listen(ctx, at.bind); err != nil {
		return err
	}
	s.add("the HTTP listener", func() error {
		if err := s.http.Close(); !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil
	})
	s.httpAddress = reach.WithPort(at.told, s.http.Addr().String())
	return nil
}

// serveHTTP begins to answer.
func (n *Node) serveHTTP(s *startup) {
	n.http = httpapi.New(n.cfg.HTTP, n.admin, buildinfo.Version(), n.log)
	n.http.KeepsQuotes = n.data.HasOlderRecords
	n.http.ClusterID = n.dir.Cluster
	n.secrets.FollowTokens(n.http.SetTokens)
	served := make(chan struct{})
	go func() {
		defer close(served)
		if err := n.http.Serve(s.http); err != nil {
			n.life.Fail(fmt.Errorf("http: %w", err))
		}
	}()
	s.add("HTTP requests", func() error {
		now, cancel := context.WithCancel(context.Background())
		cancel()
		err := n.http.Shutdown(now)
		<-served
		if errors.Is(err, context.Canceled) {
			return nil // after an orderly end nothing is in flight, and after any other nothing is waited for
		}
		return err
	})
}
