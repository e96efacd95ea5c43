// Package sys reads clocks and resources from the operating system.
//
// Now is the clock of leases. Unlike Go's monotonic clock, it advances on every system while the machine is suspended,
// so a node that resumes knows that its lease has expired.
//
// NewTicker and UntilNext align periodic work, because waking an idle processor costs more than the work itself.
//
// The Machine from [This] reports the memory and processors of the computer, or of the control group that limits the
// process.
package sys
