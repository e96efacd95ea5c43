package durable

// Size estimates the bytes that the entity holds in memory: its encoded state, and half as much again for the decoded
// one. The runtime passivates entities by this estimate and corrects it against the measured heap.
func (e *entity[S]) Size() int { return (len(e.kept.all)+len(e.kept.known))*3/2 + e.eventSize }
