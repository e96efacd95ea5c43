// Package logging keeps a node from waiting for its log, limits the rate of repeated lines, and forwards the output of
// libraries that write "[LEVEL] text" lines (Serf, memberlist, raft) to slog.
//
// Goroutines: one for each Queue, while it has lines.
package logging
