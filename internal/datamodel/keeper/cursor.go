package keeper

import (
	"fmt"
	"strconv"
	"strings"
)

// A restore or a loss of state replaces the history of a log, and its positions are then used again. A reader detects
// that as a Raft follower does: it presents a checksum of its last entry, which includes the time of the append. So
// nothing has to record that, or how, the history was replaced.

// LogMark identifies the history of a log up to a position. Its upper half is a checksum of the entity's creation time,
// and its lower half one of the entry, or 0 if that is no longer known. The zero value is unknown, and matches
// any history.
type LogMark uint64

// NewLogMark combines two checksums. entry may be 0 if the entry was trimmed.
func NewLogMark(created, entry uint32) LogMark { return LogMark(max(created, 1))<<32 | LogMark(entry) }

// Matches reports whether a reader's mark belongs to the history in which its position now has another. An entry before
// the last trimmed one cannot be compared, but the reader then learns that it has missed entries. A trimmed entry
// never comes back.
func (m LogMark) Matches(now LogMark) bool {
	return m == 0 || m == now || uint32(now) == 0 && m>>32 == now>>32
}

// LogCursor is a position in one history of a log.
type LogCursor struct {
	Position uint64
	Mark     LogMark
}

// String returns POSITION-MARK, or only the position if the mark is unknown.
func (c LogCursor) String() string {
	if c.Mark == 0 {
		return strconv.FormatUint(c.Position, 10)
	}
	return fmt.Sprintf("%d-%016x", c.Position, uint64(c.Mark))
}

// ParseLogCursor reverses LogCursor.String.
func ParseLogCursor(text string) (_ LogCursor, ok bool) {
	number, hex, marked := strings.Cut(text, "-")
	position, err := strconv.ParseUint(number, 10, 53)
	if err != nil || !marked {
		return LogCursor{Position: position}, err == nil
	}
	mark, err := strconv.ParseUint(hex, 16, 64)
	return LogCursor{position, LogMark(mark)}, err == nil && len(hex) == 16 && position > 0 && mark>>32 > 0
}
