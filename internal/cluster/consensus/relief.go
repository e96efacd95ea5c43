package consensus

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/sharding"
)

// A node still votes while it stops gracefully. A spare can replace it during that time without reducing the number of
// live voters, and the next node may then stop at once. So the node asks the leader for that before it stops. Without
// a spare it stays a voter, since it may come back.

// relieveEvery is how often Relieve checks a spare that is not ready yet.
const relieveEvery = 100 * time.Millisecond

// Relieve replaces a voter that SetKnown has as Ending with a spare. It returns ErrNotLeading unless this server
// leads. It returns nil once the voter is replaced or there is no spare, and waits for one that is not ready until ctx
// ends. The leader does not demote itself: it promotes the spare, and the next leader must be asked for the rest.
func (p *Plane) Relieve(ctx context.Context, id sharding.Incarnation) error {
	for {
		if p.raft.State() != raft.Leader {
			return ErrNotLeading
		}
		_, before := p.configured.read()
		changed, err := p.adjust(ctx)
		if err != nil && !errors.Is(err, errOutdated) {
			return err
		}
		servers, index := p.configured.read()
		if index != before || changed && err == nil { // the reconciler makes changes too, and one may need another
			continue
		}
		p.mu.Lock()
		known := p.known
		p.mu.Unlock()
		if err == nil && !awaitsSpare(servers, known, id, id == p.cfg.Server) {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(relieveEvery):
		}
	}
}

// awaitsSpare reports whether a server still votes, and another could replace it once it is ready.
func awaitsSpare(servers []raftServer, known []Server, id sharding.Incarnation, leads bool) bool {
	voters := votersAfter(servers, change{})
	if !slices.Contains(voters, id) || leads && (len(voters)%2 == 0 || len(voters) >= MaxVoters) {
		return false
	}
	staying := knownVoters(servers, byServer(known), func(s Server) bool { return s.ID == id || s.yields(0) })
	return slices.ContainsFunc(known, func(k Server) bool {
		return k.Up && k.Registered && !k.Ending && !k.Leaving && !slices.Contains(voters, k.ID) &&
			(!k.Excluded || staying.matching() < minVoters)
	})
}
