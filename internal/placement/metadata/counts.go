package metadata

import (
	"fmt"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A disk can come back with an old state: as an image of yesterday, as a copy, or because it had never written what it
// said it had. What was acknowledged since would be gone, and nobody would know. So each store counts what it writes,
// and the log knows how far each store has come:
//
//   - A node tells the count of its store when it registers, with each renewal of its lease, and when it ends.
//   - The entry that grants a lease has the count that came with the renewal. So the log knows of everything that left
//     the node before it sent that renewal, and needs no entries of its own for that.
//   - Each registration gives the store a number under which it begins, and no lease is granted before it has. So of
//     two copies with equally many records only the one that was used last may go on.
//   - Who brings a store with less than the log knows of is refused, and the store's shards wait. An operator brings
//     the right disk, or gives up what is missing.
//
// The log does not know what a store has written since its node sent the last renewal that was granted. That is what
// left the node in a third of a lease as a rule, and never in more than a whole one (I3).

// recordStoreCount records the count that a member reports for its store. Only stores that have had shards are known.
func (s *State) recordStoreCount(m sharding.Member, c protocol.StoreCount) {
	_, reg := s.Registered(m)
	if reg == nil {
		return
	}
	if n := s.numbers[reg.Info.Store]; n != 0 && s.stores[n-1].count.Less(c) {
		s.stores[n-1].count, s.stores[n-1].lost = c, false
		s.appendCountHistory(&s.stores[n-1], protocol.ConfirmedCount{Count: c, Process: m.Incarnation})
	}
}

// recordStoreCounts does that for the members of a GrantLeases.
func (s *State) recordStoreCounts(g *protocol.GrantLeases) {
	for i, c := range g.Counts {
		if i < len(g.Members) && c != (protocol.StoreCount{}) {
			s.recordStoreCount(g.Members[i], c)
		}
	}
}

// checkStoreCount says why a store may not come back as it is; nil: it may. at is what the log knows of it.
func (s *State) checkStoreCount(m sharding.Member, at uint32, c *protocol.StoreCount) *protocol.Refusal {
	known := &s.stores[at-1]
	isEmpty := c != nil && *c == (protocol.StoreCount{})
	hasLostData := known.lost && !isEmpty && (c == nil || c.Less(known.count)) ||
		c != nil && !isEmpty && c.Start < known.abandoned
	if hasLostData && !s.off.LostStores {
		return &protocol.Refusal{Code: "store", Detail: fmt.Sprintf("what node %s has in data_dir/store was "+
			"declared lost, and its shards were created again: move the directory data_dir/store elsewhere, and "+
			"start the node again",
			m.Node)}
	}
	notBehind := c == nil || known.lost || !c.Less(known.count)
	if notBehind || s.off.OldStores {
		return nil
	}
	t, shard, shards := s.shardsInStore(at)
	if shards == 0 {
		return nil // it has nothing that could be old
	}
	what := fmt.Sprintf("has gone back to an old state: it has %s, and had %d", Count(int(c.Records), "record"),
		known.count.Records)
	switch {
	case isEmpty:
		what = fmt.Sprintf("is empty, and had the state of %s", Count(shards, "shard"))
	case c.Records >= known.count.Records:
		what = "is a copy, and the other one was used since it was made"
	}
	but := ""
	if s.Type(t).StandbysWanted() > 0 {
		but = ". If all its shards have standbys, do nothing: those take over, and the node is let in"
	}
	return &protocol.Refusal{Code: protocol.RefusedOldStore, Detail: fmt.Sprintf("data_dir/store of node %s "+
		"%s. Its shards wait. Stop the node, bring the right disk (is it mounted?) and start the node again; or "+
		"give up what is missing: drover shard recover %s %d --accept-data-loss%s", m.Node, what, t, shard, but)}
}

// shardsInStore counts the shards that have their state in a store, and names the first.
func (s *State) shardsInStore(at uint32) (of sharding.TypeName, first uint32, shards int) {
	for _, t := range s.types {
		for i, its := range t.store {
			if its != at && !t.copies[uint32(i)].Has(s.stores[at-1].ID) {
				continue
			}
			if shards == 0 {
				of, first = t.name, uint32(i)
			}
			shards++
		}
	}
	return of, first, shards
}

// The above detects a store that is behind the log. The following detects a log that is behind a store, or has taken
// another course, because a majority of the voters has come back with old disks.
//
// Each LeaseAck confirms the count that the log has recorded for the node's store. The node persists it, and presents
// it when it registers. Only that store can raise its count, so a log that does not cover a confirmed count has lost
// committed entries, whatever terms, indexes and epochs it has reached since. Uncommitted entries and records play no
// part. The node is refused before it gets a map, so none of its replicas is overwritten or deleted.

// maxHistory is the number of starts for which the log keeps a store's count.
const maxHistory = 64

// appendCountHistory adds a count to the history of a store.
func (s *State) appendCountHistory(st *Store, c protocol.ConfirmedCount) {
	switch last := len(st.history) - 1; {
	case s.version < protocol.VersionOfRecovery:
	case last >= 0 && covers(c, st.history[last]):
		st.history[last] = c
	default:
		st.history = append(st.history[max(len(st.history)-maxHistory+1, 0):], c)
	}
}

// covers reports whether a store that has reached c has passed through earlier, under the same start.
func covers(c, earlier protocol.ConfirmedCount) bool {
	return c.Process == earlier.Process && c.Count.Start == earlier.Count.Start &&
		c.Count.Records >= earlier.Count.Records
}
