package membership

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/transport"
)

// When several nodes shut down together, each handles the tells that nobody can take from it. For that it needs a
// lease, and so a majority of the voters, and its standbys. A node that has finished therefore stays until the other
// nodes that are shutting down have finished too. Nobody's work waits for this, so the wait cannot form a cycle.

const callFinishing = "finishing/1" // nothing → one byte, 1 if the node is shutting down and has work left

const (
	finishingTimeout  = 500 * time.Millisecond // of one call
	finishingInterval = 200 * time.Millisecond
	// finishingRetries is how many calls in a row may fail before a node that had work left is given up.
	finishingRetries = 4
)

func (d *Drainer) serveFinishing(context.Context, transport.Peer, []byte) ([]byte, error) {
	if d.life.Stopping() && d.regions.Finishing() {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}

// awaitPeers returns once no other node is finishing its work, or ctx has ended.
func (d *Drainer) awaitPeers(ctx context.Context) {
	var peers sync.WaitGroup
	for _, m := range d.peers.Others() {
		peers.Go(func() { d.awaitPeer(ctx, m) })
	}
	peers.Wait()
}

// awaitPeer does not wait for a node that fails the first call.
func (d *Drainer) awaitPeer(ctx context.Context, m gossip.Member) {
	for retries, logged := 0, false; ; {
		call, cancel := context.WithTimeout(ctx, finishingTimeout)
		reply, err := d.calls.Call(call, m.Identity(), callFinishing, nil)
		cancel()
		switch {
		case err != nil && retries > 0:
			retries--
		case err != nil || !slices.Equal(reply, []byte{1}):
			return
		default:
			retries = finishingRetries
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(finishingInterval):
		}
		if !logged && retries == finishingRetries {
			logged = true
			d.log.Info("waiting for a node that is also shutting down to finish its messages", "peer", m.Name)
		}
	}
}
