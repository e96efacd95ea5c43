package spec

import "github.com/droverhq/drover/internal/base/problem"

// Backups is GET /cluster/backups.
var Backups = declare[BackupsRequest, BackupsView](Route{
	Method: "GET", Pattern: "/cluster/backups", Access: Read,
	Summary:  "Show the schedule of backups, with the last success and the last failure",
	Query:    []Param{{Name: "list", Doc: "1: also list the backups in the location", OneOf: onlyOne}},
	Problems: []problem.Kind{problem.Unavailable},
})

// BackupsRequest asks for the state of scheduled backups.
type BackupsRequest struct {
	List bool `query:"list"`
}

// BackupsView is GET /cluster/backups.
type BackupsView struct {
	To    string `json:"to"` // empty if [backup] has no location
	Every string `json:"every,omitempty"`
	Keep  string `json:"keep,omitempty"`

	LastSuccess *BackupView `json:"lastSuccess,omitempty"`
	LastFailure *BackupView `json:"lastFailure,omitempty"`
	// Failing is set if backups are failing or overdue, omit a type, or cannot be listed, or if RecipientsDiffer.
	Failing bool `json:"failing"`
	// Warnings say that backups are failing or overdue, or that their location needs attention.
	Warnings []string `json:"warnings"`
	// Backups are the newest 1000 in the location, oldest first.
	Backups []BackupView `json:"backups,omitempty"`
	// TypeSchedules are those of types with their own location. Failing and Warnings cover them too.
	TypeSchedules []TypeScheduleView `json:"typeSchedules,omitempty"`
	// Recipients are the public keys to which backups are encrypted.
	Recipients []string `json:"recipients,omitempty"`
	// RecipientsDiffer is set if the last backup or another node has other recipients, or none.
	RecipientsDiffer bool `json:"recipientsDiffer,omitempty"`
}

// TypeScheduleView is the backup schedule of some types.
type TypeScheduleView struct {
	Types []string `json:"types"`
	To    string   `json:"to"`
	Every string   `json:"every"`
	Keep  string   `json:"keep"`

	LastSuccess *BackupView `json:"lastSuccess,omitempty"`
	LastFailure *BackupView `json:"lastFailure,omitempty"`
}

// BackupView is a backup, or an attempt at one.
type BackupView struct {
	Path    string `json:"path"`
	Began   string `json:"began"` // in RFC 3339
	Bytes   uint64 `json:"bytes"`
	Cluster string `json:"cluster,omitempty"` // in a list: the ID of its cluster, if its name has it
	Error   string `json:"error,omitempty"`

	Manual     bool `json:"manual,omitempty"`     // in a list: an operator has taken it
	Empty      bool `json:"empty,omitempty"`      // in a list: it has no entity
	Incomplete bool `json:"incomplete,omitempty"` // it omits a removed type
	Versioned  bool `json:"versioned,omitempty"`  // in lastSuccess: the bucket keeps what retention deletes
}
