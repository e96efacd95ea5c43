// Package lab checks and simulates placement strategies outside tests. [NewCluster] describes a cluster, [Native] and
// [Open] load a strategy, and [Simulate] runs it through joins, crashes and load. Package harness wraps this one for
// "go test". It imports no test library.
//
// A check returns nil or a *Fault, whose text shows the snapshot, the decision and what would have been right. Nothing
// here is safe for concurrent use.
package lab
