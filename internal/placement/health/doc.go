// Package health decides which nodes are partly broken. It has two state machines without clock, goroutine or network.
//
// Every node runs a Monitor. It probes the links to some peers, adds what the node knows of its disk, services and
// database, and reports to the leader.
//
// The leader runs a Detector. It compares the reports, and derives symptoms: faults that one node has and its peers do
// not. A symptom that lasts becomes a condition, and a condition ends some time after its symptom. The coordinator
// commits conditions to the log, so placement, replication, readiness and the operator's views all see the same ones.
//
// Safety never depends on either machine: a wrong condition causes only moves and evictions, under the usual rules.
// A node that has crashed or stopped gets one only while short leases are on (suspects.go).
package health

// Mutations switches rules off. Only the simulation sets it, to show that each rule is needed.
type Mutations struct {
	Padding    bool // probes are small
	Loss       bool // late answers are ignored
	Pauses     bool // a pause of a process counts against the network
	Shared     bool // a node is not compared with its peers
	Hysteresis bool // a condition ends with its symptom
	Leadership bool // the leader keeps its role
	Candidates bool // unhealthy nodes remain candidates
	Evacuate   bool // unhealthy nodes keep their shards
	Fence      bool // a partitioned owner is asked to hand off, like any other
	Heir       bool // a released shard returns to its last owner
	Hold       bool // an owner with broken links may evict its last standby
	Recall     bool // an unhealthy node never gets a replica, even if the minimum needs it
}
