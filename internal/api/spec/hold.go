package spec

// Release is POST /cluster/release.
var Release = declare[None, None](Route{
	Method: "POST", Pattern: "/cluster/release", Access: Admin, Status: 204,
	Audit:    "cluster.release",
	Summary:  "Release the workers, effects, alarms, feeds and scheduled backups that a restore has held",
	Problems: operating(),
})

// HeldWarning describes a cluster that is held.
const HeldWarning = "workers, effects, alarms, feeds and scheduled backups are held after a restore: unless this is " +
	"a drill, run drover cluster release"
