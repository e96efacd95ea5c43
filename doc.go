// Package drover is the overview of Drover, which runs sharded, stateful services on a cluster.
//
// An entity is a small piece of state with an ID, such as a cart or an account, that handles one message at a time.
// Drover groups entities into shards, gives each shard one owner, replicates or stores its state, and moves it when
// nodes join, fail or become overloaded. A placement strategy, which is a sandboxed WebAssembly module, decides where
// shards go.
//
// This package exports nothing. To install the server and its command line, run
//
//	go install github.com/droverhq/drover/cmd/drover@latest
//
// The [manual] has tutorials and the guide for operators. The sections below say which package to import.
//
// # Call entities
//
//   - [github.com/droverhq/drover/client] calls a cluster over HTTP, with routing, retries and batching.
//
// # Write entities
//
//   - [github.com/droverhq/drover/durable] defines entities whose state survives crashes. Start here.
//   - [github.com/droverhq/drover/durable/durabletest] tests them without a node.
//   - [github.com/droverhq/drover/sharding] has the shared IDs and errors, and entities that live only in memory.
//
// # Run entities
//
//   - [github.com/droverhq/drover/durable/service] serves them to the stock binary, over HTTP or as a module.
//   - [github.com/droverhq/drover/node] embeds a node in your program, which then hosts them itself.
//   - [github.com/droverhq/drover/router] spreads stateless work over embedded nodes.
//
// # Own shards in your own processes
//
//   - [github.com/droverhq/drover/worker] tells a process which shards it owns, without a node inside or beside it.
//   - [github.com/droverhq/drover/worker/workertest] tests its handler without a node.
//
// # Write a placement strategy
//
// Most clusters need only a built-in strategy. For your own, start with "drover strategy new".
//
//   - [github.com/droverhq/drover/pluginapi/policy] derives a strategy from what you want it to achieve. Start here.
//   - [github.com/droverhq/drover/pluginapi] is the interface that a strategy implements.
//   - [github.com/droverhq/drover/host/harness] tests a strategy under "go test".
//   - [github.com/droverhq/drover/host/harness/lab] and [github.com/droverhq/drover/host/harness/scenario] simulate it
//     and play scenario files from other programs.
//   - [github.com/droverhq/drover/host] is the sandbox. Use only the types that those packages expose.
//
// The built-in strategies are Go packages too, which you can wrap or compare with:
//
//   - [github.com/droverhq/drover/strategies/balanced] balances traffic and bytes.
//   - [github.com/droverhq/drover/strategies/leastshard] balances the number of shards.
//   - [github.com/droverhq/drover/strategies/rendezvous] and [github.com/droverhq/drover/strategies/hash] place a shard
//     by its number.
//
// These are examples to read and copy:
//
//   - [github.com/droverhq/drover/plugins-examples/project/go]
//   - [github.com/droverhq/drover/plugins-examples/role-pinning]
//   - [github.com/droverhq/drover/plugins-examples/zone-anti-affinity]
//   - [github.com/droverhq/drover/plugins-examples/load-aware]
//   - [github.com/droverhq/drover/plugins-examples/nearest]
//
// # Other packages
//
// The names that the manual shows stay compatible, and so do the types that they expose. All other packages are
// implementation, say so in their documentation, and may change in any release.
//
// [manual]: https://github.com/droverhq/drover/blob/main/docs/README.md
package drover
