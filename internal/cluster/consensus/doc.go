// Package consensus runs the coordinator's state machine on Raft, and is the only importer of the Raft library. It
// passes committed entries to the machine in order, proposes the entries that the machine asks for, and tells it when
// this server leads. It interprets no entry. On the leader, it also chooses the voters.
//
// # Terms
//
//   - A server is a participant in Raft. Its ID is stored with its log, so it outlasts restarts and changes of address.
//   - The configuration is Raft's list of servers (raftServer). Each is a voter or a non-voter, and both get the log.
//   - The known servers ([Server]) are the coordinator-capable nodes as the cluster's membership reports them. That is
//     only a hint: a server enters the configuration only once its node has registered with the coordinator.
//   - A spare is a non-voter that may be promoted. It is ready once it has caught up, and has the active modules.
//   - A voter yields if a spare should replace it: its node is stopping, has stopped gracefully, or has been down for
//     longer than [Config.VoterGrace].
//   - A server is live if it has just answered the leader's probe, and has the committed log.
//   - A fault is a write that the disk refuses, or does not finish in time.
//
// # Replacing a voter
//
// A leads, B and C are the other voters, and D is a ready spare. C fails.
//
//	step                                                     voters        live    quorum
//	C has been down for longer than VoterGrace               A, B, C       2       2
//	planChange promotes D, which is asked again if ready     A, B, C, D    3       3
//	planChange demotes C, after A has probed the servers     A, B, D       3       2
//
// C stays a non-voter, and is removed only if it stays down for much longer. With [MaxVoters] voters there is no room
// for D, so C is demoted first.
//
// # Why this is safe
//
// Raft is safe if the configuration changes by one server at a time, and if a server keeps the entries and the vote
// that it has acknowledged. It stays available only if each new configuration has a live majority.
//
//   - Each change is planned for one committed configuration, and Raft refuses it if that is not the latest
//     (configuration.go).
//   - A demotion or removal needs a live majority of both the old and the new voters (quorum.go). A server gets the
//     entry that ends its vote only after the commit, and a leader never removes itself (uncommitted.go).
//   - An append that fails or times out is not acknowledged, and the log stays as Raft believes it to be (store.go).
//     Damage to the stored log is detected at the start (damage.go, mark.go).
//   - A server that cannot decode an entry applies nothing after it, so its state never diverges (fsm.go).
//
// # Goroutines
//
// Close ends all of these:
//
//   - The owner runs the machine. The others send to it through inbox, which never blocks. While the owner is idle, a
//     tick or a call of Handle steps the machine on the caller's goroutine instead.
//   - The proposer takes entries from the owner in order, and passes them to Raft, which may block.
//   - The leadership watcher compares Raft's state and term with what the machine was last told, and sends the ticks.
//   - The forwarder passes the requests of other servers to Raft.
//   - The reconciler, on the leader, changes the configuration one step at a time (reconcile.go).
//   - The compactor takes a snapshot when the log has grown by many bytes (compaction.go).
//   - The marker records how much of the log is on disk (mark.go).
//   - One goroutine for each replication pipeline reads its responses (pipeline.go).
//
// Short-lived goroutines write to the disk and wait for Raft, so that their callers can time out.
package consensus
