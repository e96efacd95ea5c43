package region

// Budget is the room for messages that wait on a node. The regions of all types share it, and so may others; the
// shell owns it, and sees to it that it can be asked by several goroutines where its regions have one each.
type Budget interface {
	// Take takes room for a message of so many bytes, at once or not at all. ahead: its sender believes in an epoch
	// of which this node has not heard. Of those there may be half as much.
	Take(bytes int, ahead bool) bool
	// Give gives back what Take took for some messages.
	Give(messages, bytes int, ahead bool)
}

// room is a Budget for one goroutine.
type room struct{ messages, bytes, aheadMessages, aheadBytes, maxMessages, maxBytes int }

// NewBudget makes a budget for regions that one goroutine steps. 0 is the default: 100 000 messages, 64 MiB.
func NewBudget(messages, bytes int) Budget {
	if messages <= 0 {
		messages = defaultMaxMessages
	}
	if bytes <= 0 {
		bytes = defaultMaxBytes
	}
	return &room{maxMessages: messages, maxBytes: bytes}
}

func (b *room) Take(bytes int, ahead bool) bool {
	if b.messages >= b.maxMessages || b.bytes+bytes > b.maxBytes {
		return false
	}
	if ahead && (b.aheadMessages >= (b.maxMessages+1)/2 || b.aheadBytes+bytes > b.maxBytes/2) {
		return false
	}
	b.Give(-1, -bytes, ahead)
	return true
}

func (b *room) Give(messages, bytes int, ahead bool) {
	b.messages -= messages
	b.bytes -= bytes
	if ahead {
		b.aheadMessages -= messages
		b.aheadBytes -= bytes
	}
}
