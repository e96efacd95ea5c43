// Package constraint answers one question: may this shard go to this node, and if not, why not? Whoever chooses,
// checks or explains an owner asks here, so a decision and its explanation cannot differ.
//
// The answer is a [Verdict]. There are two ways to get one:
//
//   - A [Set] has all that binds one type in a running cluster. The leader's scheduler, its fleet of workers and
//     the operator's requests ask it.
//   - [Terms] are the part that a policy states, for the nodes of one strategy input. They need no cluster, so the
//     check of a swap, the judge of simulations and the test harness ask them. A Set has the terms of the active
//     policy.
//
// A shard waits without an owner rather than break a constraint. There are two exceptions. An operator's request
// overrides those that the table marks so. And a failover is not checked, because only a replica has the shard's data.
// Constraints are about owners, and say nothing of standbys.
//
// What is only preferred, such as a healthy node or the rule prefer, is a filter in input.go of package scheduler.
// Whether now is a good time for a move is decided by the table in its source_rules.go.
//
// A source is a part of the scheduler that wants moves, such as a drain. A figure is the value of one metric for one
// shard. Numbers such as I41 are those of docs/internals/invariants.md.
//
// # Adding a constraint
//
//  1. Add a [Kind] and its text in verdict.go.
//  2. Add its row to the table in set.go, and write its check there. If it needs a fact that only the leader knows, add
//     that to [Leader]. If it depends on a node's other shards, count the reserved ones too (reservation.go).
//     If moving those away can satisfy it, heed the last fields of the query.
//  3. If a policy states it, add it to [Terms], and cover it in [TermsOf], [Input.Check] and [Terms.Freed].
//  4. Give it a column in TestEverySourceObeysEveryConstraint, in package coordinator, which fails until then.
//
// No caller of Check changes, because callers branch on the [Effect] of a verdict.
//
// The log checks a type's rule, a name's rule and worker.max_shards again when it applies an entry (package metadata).
// Those checks are part of the stored format, since old logs must replay as they did. Add none there.
//
// The package has no clock, goroutine or logger, and must not import the scheduler.
package constraint
