package admission

import (
	"strconv"
	"strings"
	"time"
)

// Between nodes, a refusal is protocol.StatusUnavailable with one of these texts, because older releases drop a reply
// with an unknown status. They show the text as it is. The beginnings of the texts are part of the protocol.
const (
	overloaded = "overloaded: "
	typeWait   = overloaded + "the entities of this type on the owner's node wait for about "

	// Expired is the text for an ask whose deadline has passed in a mailbox.
	Expired = overloaded + "the entity could not start the message in time"
)

// TypeRefusal returns the text for an ask whose entity would wait too long for its turn.
func TypeRefusal(wait time.Duration) string { return typeWait + wait.Round(time.Millisecond).String() }

// TenantRefusal returns the text for an ask that would wait too long behind others of its shard key or request.
func TenantRefusal(wait time.Duration) string {
	return overloaded + "the entities of this shard key or request wait for about " +
		wait.Round(time.Millisecond).String()
}

// EntityRefusal returns the text for an ask that would wait too long behind the other messages of its entity.
func EntityRefusal(wait time.Duration, backlog int) string {
	return overloaded + "the entity has a backlog of " + strconv.Itoa(backlog) + " messages, and a new one would " +
		"wait for about " + wait.Round(time.Millisecond).String()
}

// IsRefusal reports whether a text is one of the above.
func IsRefusal(text string) bool { return strings.HasPrefix(text, overloaded) }

// TypeWait returns the wait in the text of a TypeRefusal, and 0 for any other text.
func TypeWait(text string) time.Duration {
	rest, ok := strings.CutPrefix(text, typeWait)
	if !ok {
		return 0
	}
	wait, _ := time.ParseDuration(rest) // 0 if it is invalid
	return max(wait, 0)
}
