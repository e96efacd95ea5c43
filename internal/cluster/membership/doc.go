// Package membership decides how a node enters and leaves a cluster, who votes, and when the cluster version advances.
// Each topic is a small service with its own file:
//
//	join.go        Joiner: joins a cluster, persists its ID, and admits Raft connections
//	bootstrap.go   bootstrapper: forms a new cluster (also bootstrapfile.go, bootstrapstatus.go, seeds.go)
//	rediscover.go  Rediscoverer: finds coordinators that restarted with an empty disk
//	duplicate.go   DuplicateDetector: notices that this node bootstrapped a second cluster by mistake
//	voters.go      Voters: reports who votes, from any node
//	promotion.go   Promoter: checks that a server is ready to vote
//	removal.go     Remover: removes Raft servers, on the leader
//	reconcile.go   reconciler: periodic work, such as recording each node's Raft server in the log
//	leave.go       Leaver: takes this node out of the cluster permanently (also scalein.go, departed.go)
//	drain.go       Drainer: hands off this node's shards at shutdown (also linger.go, forward.go)
//	handover.go    Handover: passes on this node's vote and leadership at shutdown
//	upgrade.go     Upgrader: activates the next cluster version (also activation.go)
//	monitor.go     Monitor: explains why there is no leader (also diagnosis.go, quorum.go, connectivity.go)
//
// membership.go constructs them. consensus decides which ready servers get a vote.
//
// # Goroutines
//
// The node runs these until their context ends:
//   - Membership.Run: the reconciler. It starts and waits for the Monitor and, on a coordinator, the Upgrader and
//     the Remover's periodic work.
//   - Joiner.Join and Joiner.FindRefusal, which return once the node has joined.
//   - Rediscoverer.Run, on a coordinator.
//
// Membership.Close waits for those that send bootstrap messages, probe seeds, or query another cluster. Leaver.Leave
// starts one that ends when the node's state has moved or the node closes. Drainer.Drain and Handover.Announce start
// one each for the duration of the shutdown. Queries to several members use one per member, bounded by a timeout.
package membership
