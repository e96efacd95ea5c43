package workerapi

import (
	"regexp"
	"strings"
)

// A worker's own text, in Call.Error and Call.Unhealthy, may quote the data of any of its shards. So it stays in the
// leader's memory, and only tokens that may see that data get it. The Raft log, the node's log and all other tokens get
// the result of Redact.

// The reasons that the leader gives itself.
const (
	NoReason            = "the worker gave no reason"
	StartTimedOut       = "its start took longer than worker.timeout"
	LoadingTimedOut     = "its start took longer than worker.prepare_timeout"
	PreparationTimedOut = "its preparation took longer than worker.prepare_timeout"
	// WorkersDied follows their number.
	WorkersDied = " workers in a row have died while they had it"
	// These two precede another reason.
	PreparationFailed = "its preparation failed: "
	ShardsKeepFailing = "shards keep failing on it, the last because: "
)

// Withheld replaces a worker's own text.
const Withheld = "the worker's text is withheld here; drover cluster workers and shard explain show it to an admin"

var workersDied = regexp.MustCompile(`^[0-9]+` + WorkersDied + `$`)

// Redact returns the reason for a failure or for ill health, with Withheld in place of all but the leader's own words.
func Redact(reason string) string {
	for _, prefix := range [...]string{ShardsKeepFailing, PreparationFailed} {
		rest, found := strings.CutPrefix(reason, prefix)
		if found {
			return prefix + Redact(rest)
		}
	}
	switch reason {
	case "", NoReason, StartTimedOut, LoadingTimedOut, PreparationTimedOut:
		return reason
	}
	if workersDied.MatchString(reason) {
		return reason
	}
	return Withheld
}
