package metadata

import "github.com/droverhq/drover/sharding/protocol"

// counts.go detects a store that is behind the log. This file detects a log that is behind a store, or has taken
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
