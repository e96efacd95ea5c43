package keeper

import (
	"bytes"
	"time"
)

// ResetClock sets an entity's persisted time back to that of its node. Older releases reply sharding.ErrBadMessage.
const ResetClock Op = "reset-clock"

// AlarmPolicy says what ResetClock does to the alarms that are set for after the entity's time. An entity does not
// know whether they were computed from that time.
type AlarmPolicy string

// The policies.
const (
	ShiftAlarms AlarmPolicy = "shift" // they move back with the entity's time
	KeepAlarms  AlarmPolicy = "keep"  // they keep their dates
)

// ClockReset is the result of ResetClock for an entity whose time was ahead.
type ClockReset struct {
	From   time.Time    `json:"from"`
	To     time.Time    `json:"to"`
	Alarms []ResetAlarm `json:"alarms,omitempty"` // the earliest MaxWork, by From
}

// ResetAlarm is the time of an alarm before and after ResetClock.
type ResetAlarm struct {
	Name string    `json:"name"`
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

var resetClockPrefix = bytes.TrimSuffix(Request{Op: ResetClock}.Payload(), []byte("}"))

// ResetsClock reports whether a payload was encoded from a Request for ResetClock.
func ResetsClock(payload []byte) bool { return bytes.HasPrefix(payload, resetClockPrefix) }
