package reason

import (
	"regexp"
	"strings"
	"time"
)

// Releases up to v0.6.0 send no codes, and match texts instead. So the texts in this file are part of the protocols,
// and their producers must keep them. Only what another process has sent without a code is parsed.

// InternalCommandText and UnknownCallText are the frozen parts of two errors.
const InternalCommandText, UnknownCallText = "only the entity itself can cause the command", "it runs another release"

var unknownEffect = regexp.MustCompile(`^(Error: )?(unknown effect ["']|the kind \S+ has no effect ")`)

// olderRelease is anchored, because other errors quote a user's data.
var olderRelease = regexp.MustCompile(`^(not-durable: )?the release of the entity's owner does not know|` +
	`^this node does not know .*` + UnknownCallText + `$`)

var labels = map[string]Code{"deadline": Deadline, "forsaken": NoSuccessor, "waiting": StoreOffline}

// ParseReply returns the code and the Error.Wait for the text of a node that could not handle a message or store it.
func ParseReply(text string) (Code, time.Duration) {
	rest, ofType := strings.CutPrefix(text, "overloaded: the entities of this type on the owner's node wait for about ")
	switch {
	case ofType:
		wait, _ := time.ParseDuration(rest) // 0 if it is invalid
		return Overloaded, max(wait, 0)
	case strings.HasPrefix(text, "overloaded: "), text == "mailbox_full":
		return Overloaded, 0
	case strings.Contains(text, InternalCommandText):
		return InternalCommand, 0
	case strings.Contains(text, "the disk of data_dir is full"):
		return DiskFull, 0
	case strings.Contains(text, "the shard is being restored from a backup, and the restore has to finish first"):
		return Restoring, 0
	}
	return max(labels[text], Other), 0
}

// OfOperation returns the code that was sent with the error of an operator's request, or else that of its text.
func OfOperation(sent Code, text string) Code {
	if sent == None && olderRelease.MatchString(text) {
		return OlderRelease
	}
	return sent
}

// OfService returns the code that a service library has sent with an error, or else that of its text.
func OfService(sent Code, text string) Code {
	switch {
	case sent != None:
		return sent
	case unknownEffect.MatchString(text):
		return UnknownEffect
	case strings.HasPrefix(text, "the service is stopping"):
		return Stopping
	case text == "too many connections":
		return Overloaded
	}
	return Other
}
