package wire

import "strings"

// LogCursorHeader has the cursor after which a read of a log begins. It is a header because nodes of older releases
// ignore that, and reject a cursor in the query.
const LogCursorHeader = "Drover-Log-Cursor"

// SplitCursor returns the values of the parameter after and of LogCursorHeader. The latter is empty for a position.
func SplitCursor(cursor string) (after, header string) {
	if position, _, marked := strings.Cut(cursor, "-"); marked {
		return position, cursor
	}
	return cursor, ""
}
