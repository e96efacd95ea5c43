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
// A constraint is absolute: a shard waits without an owner rather than break one. What is only preferred, such as a
// healthy node or the rule prefer, is a filter in the scheduler's input.go. Whether now is a good time for a move is
// decided by the table in the scheduler's source_rules.go.
//
// # Adding a constraint
//
//  1. Add a [Kind] and its text in verdict.go.
//  2. Add its row to the table in set.go, and write its check there. If it needs a fact that only the leader knows, add
//     that to [Leader]. If it depends on a node's other shards, count those that are reserved (reservation.go) and
//     heed the fields of its query.
//  3. If a policy states it, also read it in [TermsOf], and cover it in [Input.Check] and [Terms.Freed].
//  4. Give it a column in TestEverySourceObeysEveryConstraint, in package coordinator, which fails until then.
//
// No caller changes, because callers branch on the [Class] of a verdict.
//
// The log checks a type's rule, a name's rule and worker.max_shards again when it applies an entry (package metadata).
// Those checks are part of the stored format, since old logs must replay as they did. Add none there.
//
// The package has no clock, goroutine or logger, and must not import the scheduler.
package constraint
