package durable

// itemSize estimates the bytes of an alarm or an open Send, without its payload.
const itemSize = 200

// Size estimates the bytes that the entity holds in memory: its encoded state, half as much again for the decoded one,
// and its pending work. The runtime passivates entities by this estimate and corrects it against the measured heap.
func (e *entity) Size() int {
	state := (len(e.kept.all)+len(e.kept.known))*3/2 + e.recent.bytes
	return state + e.outbox.bytes + e.alarmBytes + (len(e.alarms)+e.outbox.len())*itemSize
}
