// Package scenario reads scenario files and plays them against a placement strategy. A scenario is TOML that describes
// a cluster, events and the expected decisions (docs/strategies/scenarios.md). "drover strategy test" and
// harness.Scenarios use this package. It builds on package [lab], and imports no test library.
//
// Load and Parse check a file whole: every key that is not known, of the wrong type, or about
// a node or shard that is not there is an *Error with its place. Scenario.Run plays one; what
// was not as expected is a *Failure with the place of the expectation and a *lab.Fault.
package scenario
