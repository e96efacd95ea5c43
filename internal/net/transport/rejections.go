package transport

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
)

// rejectionLifetime is how long a rejected certificate is reported if the peer is not dialed again.
const rejectionLifetime = time.Minute

// rejections holds the peers whose latest connection from this node failed because of a certificate.
type rejections struct {
	mu     sync.Mutex
	byPeer map[sharding.NodeID]rejection
}

type rejection struct {
	err error
	at  time.Time
}

func (r *rejections) add(peer sharding.NodeID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byPeer == nil {
		r.byPeer = map[sharding.NodeID]rejection{}
	}
	maps.DeleteFunc(r.byPeer, func(_ sharding.NodeID, old rejection) bool { return old.expired() })
	r.byPeer[peer] = rejection{err, time.Now()}
}

func (r *rejections) clear(peer sharding.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byPeer, peer)
}

func (r rejection) expired() bool { return time.Since(r.at) > rejectionLifetime }

// Warnings names the peers to which this node has recently failed to connect because of a certificate.
func (t *Transport) Warnings() (warnings []string) {
	t.rejections.mu.Lock()
	defer t.rejections.mu.Unlock()
	for peer, r := range t.rejections.byPeer {
		if !r.expired() {
			warnings = append(warnings, fmt.Sprintf("cannot connect to node %q: %v", peer, r.err))
		}
	}
	slices.Sort(warnings)
	return warnings
}
