package spec

import "github.com/droverhq/drover/sharding"

// ResetClock is POST /cluster/entities/{type}/{id}/reset-clock.
var ResetClock = declare[ResetClockRequest, ClockResetsView](Route{
	Method: "POST", Pattern: "/cluster/entities/{type}/{id}/reset-clock", Access: Admin,
	Audit:    "entity.reset-clock",
	Summary:  "Set the time of a durable entity back to the cluster's, after it has seen a wrong clock",
	Query:    []Param{alarmPolicy, dryRun},
	Problems: administering(),
})

// ResetClocks is POST /cluster/data/{type}/reset-clock.
var ResetClocks = declare[ResetClocksRequest, ClockResetsView](Route{
	Method: "POST", Pattern: "/cluster/data/{type}/reset-clock", Access: Admin,
	Audit:    "entity.reset-clocks",
	Summary:  "Reset the time of one page of a type's entities",
	Query:    []Param{alarmPolicy, dryRun, afterPage},
	Problems: administering(),
	Timeout:  pageTimeout,
})

var alarmPolicy = Param{
	Name: "alarms", Required: true, OneOf: []string{"shift", "keep"},
	Doc: "shift moves the alarms after the entity's time back with it; keep leaves their dates",
}

// ResetClockRequest resets the time of one entity.
type ResetClockRequest struct {
	Type   sharding.TypeName `path:"type"`
	ID     string            `path:"id"`
	Alarms string            `query:"alarms"`
	DryRun bool              `query:"dry_run"`
}

// ResetClocksRequest resets the times of a page of entities.
type ResetClocksRequest struct {
	Type   sharding.TypeName `path:"type,known"`
	Alarms string            `query:"alarms"`
	DryRun bool              `query:"dry_run"`
	After  string            `query:"after"`
}

// ClockResetsView lists the entities whose time was ahead, and those that could not be reset.
type ClockResetsView struct {
	Entities  []ClockResetView `json:"entities"`
	Unchanged int              `json:"unchanged"`      // entities whose time was not ahead
	Next      string           `json:"next,omitempty"` // the parameter after of the next page
}

// ClockResetView is the result for one entity. Times are in RFC 3339.
type ClockResetView struct {
	EntityName
	From   string           `json:"from,omitempty"`
	To     string           `json:"to,omitempty"`
	Alarms []ResetAlarmView `json:"alarms"`
	Error  string           `json:"error,omitempty"`  // why the entity was not reset, or may not have been
	Reason string           `json:"reason,omitempty"` // the code of Error
}

// ResetAlarmView is the time of an alarm before and after a reset. The two are equal if it was not moved.
type ResetAlarmView struct {
	Name string `json:"name"`
	From string `json:"from"`
	To   string `json:"to"`
}
