package consensus

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/sharding"
)

// A node that ends in order still votes. While it does, a spare can take its seat without a moment in which a vote
// less is there, and the next node may end at once. So it asks the leader for that before it goes. Where no spare is
// there it keeps its seat: it may come back.

// relieveEvery is how often a spare that is not ready yet is looked at.
const relieveEvery = 100 * time.Millisecond

// Relieve has a spare take the seat of a server that SetKnown has as Ending. It works on the leader alone:
// ErrNotLeading. It returns once that is done or nobody is there who could do it, and waits until ctx ends for a spare
// that is not ready. Who leads cannot give its own seat away: then the spare is brought in, and the next leader has to
// be asked for the rest.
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
		seats, index := p.configured.read()
		if index != before || changed && err == nil { // the steward makes changes too, and one may call for the next
			continue
		}
		p.mu.Lock()
		known := p.known
		p.mu.Unlock()
		if err == nil && !awaitsSpare(seats, known, id, id == p.cfg.Server) {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(relieveEvery):
		}
	}
}

// awaitsSpare says that a voter has its seat yet, and that there is a server that could take it once it is ready.
func awaitsSpare(seats []seat, known []Server, id sharding.Incarnation, leads bool) bool {
	voters := votersAfter(seats, change{})
	if !slices.Contains(voters, id) || leads && (len(voters)%2 == 0 || len(voters) >= MaxVoters) {
		return false
	}
	staying := knownVoters(seats, byServer(known), func(s Server) bool { return s.ID == id || s.yields(0) })
	return slices.ContainsFunc(known, func(k Server) bool {
		return k.Up && k.Registered && !k.Ending && !k.Leaving && !slices.Contains(voters, k.ID) &&
			(!k.Excluded || staying.matching() < minVoters)
	})
}
