// Package faultsim runs the real machines (coordinator.Machine on raft servers, session.Session and region.Region on
// every node, replication.Machine on those with a store) in a world of virtual clocks, a virtual network, a model of
// raft and a model of the entity runtime, with clients and a schedule of faults, all drawn from one seed. After every
// step the invariants of docs/internals/invariants.md are checked on the facts that the world observes from outside the
// machines.
//
// One goroutine runs one world; nothing sleeps and nothing reads a real clock, so a seed
// always gives the same run. The package is for tests alone and imports no adapter.
package faultsim
