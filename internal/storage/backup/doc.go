// Package backup makes backups of what entities keep and of the lists of names, and restores them. It owns their
// format.
//
// The node that an operator asks does the work (Take, Restore). It goes to the owner of each shard, where an Owner
// reads or writes one page at a time. So the memory that is needed does not grow with the state, and each store is
// reached in the same way. cut.go explains how all shards are captured at one point in time. A Salvage reads the stores
// of stopped nodes.
//
// Goroutines: Take and Restore have workers, which end before they return. An Owner has one goroutine for each cut
// or shard that is being read. It ends with the last page, when nobody asks for the next one, or with Close.
//
// What rows mean is left to package keeper. This package knows nothing of HTTP or of raft.
package backup
