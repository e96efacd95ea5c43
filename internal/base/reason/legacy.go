package reason

import (
	"regexp"
	"strings"
)

// Releases up to v0.6.0 send no codes, and match texts instead. So the texts in this file are part of the protocols,
// and their producers must keep them. Only what another process has sent without a code is parsed.

// InternalCommandText and UnknownCallText are the frozen parts of two errors.
const InternalCommandText, UnknownCallText = "only the entity itself can cause the command", "it runs another release"

var unknownEffect = regexp.MustCompile(`^(Error: )?(unknown effect ["']|the kind \S+ has no effect ")`)

// olderRelease is anchored, because other errors quote a user's data.
var olderRelease = regexp.MustCompile(`^(not-durable: )?the release of the entity's owner does not know|` +
	`^this node does not know .*` + UnknownCallText + `$`)

// ParseReply returns the code for the text of a replica's refusal of a record, or of a service's outcome "bad".
func ParseReply(text string) Code {
	switch {
	case strings.Contains(text, InternalCommandText):
		return InternalCommand
	case strings.Contains(text, "the disk of data_dir is full"):
		return DiskFull
	case strings.Contains(text, "the shard is being restored from a backup, and the restore has to finish first"):
		return Restoring
	}
	return Other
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
