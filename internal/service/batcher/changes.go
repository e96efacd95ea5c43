package batcher

// OnChange calls notify whenever a read may have a new answer on the same state: after Activate, when the service
// describes another release or version, and when it is back after an outage. notify must not block, and may still be
// called while cancel runs.
func (b *Batcher) OnChange(notify func()) (cancel func()) {
	b.listeners.Store(&notify, notify)
	return func() { b.listeners.Delete(&notify) }
}

func (b *Batcher) codeChanged() {
	for _, notify := range b.listeners.Range {
		notify.(func())()
	}
}
