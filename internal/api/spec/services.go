package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Services is GET /cluster/services.
var Services = declare[None, ServicesView](Route{
	Method: "GET", Pattern: "/cluster/services", Access: Read,
	Summary:  "List the services with their active, previous and shadow code",
	Problems: []problem.Kind{problem.Unavailable},
})

// PromoteService is POST /cluster/services/{type}/promote.
var PromoteService = declare[PromoteServiceRequest, ServiceView](Route{
	Method: "POST", Pattern: "/cluster/services/{type}/promote", Access: Admin,
	Audit:    "service.promote",
	Summary:  "Activate the shadow of a service",
	Query:    []Param{OneWayParam, ForceParam, UnreadableParam, revisionParam},
	Problems: Deploying(),
	Timeout:  SwapTimeout,
})

// RollbackService is POST /cluster/services/{type}/rollback.
var RollbackService = declare[RollbackServiceRequest, ServiceView](Route{
	Method: "POST", Pattern: "/cluster/services/{type}/rollback", Access: Admin,
	Audit:    "service.rollback",
	Summary:  "Roll a service back to its previous code",
	Query:    []Param{ForceParam, UnreadableParam, revisionParam},
	Problems: Deploying(),
	Timeout:  SwapTimeout,
})

// EndServiceShadow is DELETE /cluster/services/{type}/shadow.
var EndServiceShadow = declare[EndServiceShadowRequest, ServiceView](Route{
	Method: "DELETE", Pattern: "/cluster/services/{type}/shadow", Access: Admin,
	Audit:    "service.end-shadow",
	Summary:  "Remove the shadow of a service",
	Query:    []Param{revisionParam},
	Problems: []problem.Kind{problem.UnknownType, problem.Conflict, problem.Unavailable, problem.UnknownOutcome},
	Timeout:  SwapTimeout,
})

// ServiceDifferences is GET /cluster/services/{type}/differences.
var ServiceDifferences = declare[TypeRequest, ServiceDifferencesView](Route{
	Method: "GET", Pattern: "/cluster/services/{type}/differences", Access: Admin,
	Audit:    Unaudited,
	Summary:  "List the latest turns on which the shadow differed, with parts of their messages and states",
	Problems: []problem.Kind{problem.UnknownType},
})

// ServiceCommands is GET /cluster/services/{type}/commands.
var ServiceCommands = declare[TypeRequest, ServiceCommandsView](Route{
	Method: "GET", Pattern: "/cluster/services/{type}/commands", Access: Read,
	Summary:  "Show the rate, errors and latency of each command of a service in the last minute",
	Problems: []problem.Kind{problem.UnknownType, problem.Conflict},
})

// ServiceHistory is GET /cluster/services/{type}/history.
var ServiceHistory = declare[TypeRequest, ServiceHistoryView](Route{
	Method: "GET", Pattern: "/cluster/services/{type}/history", Access: Read,
	Summary:  "Show the turns, errors and latency of a service in each minute of the last hour",
	Problems: []problem.Kind{problem.UnknownType, problem.Conflict},
})

// The parameters that allow a change of the state version.
var (
	OneWayParam = Param{Name: "one_way", Doc: "1 allows a higher state version", OneOf: zeroOrOne}

	ForceParam = Param{
		Name: "force", OneOf: zeroOrOne,
		Doc: "1 allows a lower state version, another name, a likely rename of a field or a collection, code that " +
			"reads no sampled state, or code that lacks an upgrade of entries",
	}

	UnreadableParam = Param{
		Name: "allow_unreadable", Doc: "1, with force, allows code that is older than some states", OneOf: zeroOrOne,
	}
)

var revisionParam = Param{Name: "revision", Doc: "refuses the change unless the service still has this revision"}

// Deploying returns the problems of a change to a service's code, and more.
func Deploying(more ...problem.Kind) []problem.Kind {
	return append(more, problem.UnknownType, problem.UnknownModule, problem.RefusedCode, problem.Conflict,
		problem.Unavailable, problem.UnknownOutcome)
}

// PromoteServiceRequest activates the shadow of a service.
type PromoteServiceRequest struct {
	Type     sharding.TypeName `path:"type,known"`
	OneWay   bool              `query:"one_way"`
	Force    bool              `query:"force"`
	Revision uint64            `query:"revision"`

	AllowUnreadable bool `query:"allow_unreadable"`
}

// RollbackServiceRequest activates the previous code of a service.
type RollbackServiceRequest struct {
	Type     sharding.TypeName `path:"type,known"`
	Force    bool              `query:"force"`
	Revision uint64            `query:"revision"`

	AllowUnreadable bool `query:"allow_unreadable"`
}

// EndServiceShadowRequest removes the shadow of a service.
type EndServiceShadowRequest struct {
	Type     sharding.TypeName `path:"type,known"`
	Revision uint64            `query:"revision"`
}

// ServiceBody is the JSON body of PUT /cluster/services/{type}. Exactly one field is set.
type ServiceBody struct {
	URL    string `json:"url,omitempty"`
	Digest string `json:"digest,omitempty"` // sha256:… of a module that the cluster has
	File   bool   `json:"file,omitempty"`   // each node runs the code in its node.toml
}

// ServicesView is GET /cluster/services.
type ServicesView struct {
	Services []ServiceView `json:"services"` // by type
}

// ServiceView is the code of a type.
type ServiceView struct {
	Type sharding.TypeName `json:"type"`
	// Revision grows with each change of the active, previous or shadow code.
	Revision uint64 `json:"revision,omitempty"`
	// Cause is what has activated the code. With file, each node runs the code in its node.toml.
	Cause   string  `json:"cause" oneOf:"file,swap,promote,rollback"`
	Changed *string `json:"changed"`           // RFC 3339, UTC; nil: never
	Failure string  `json:"failure,omitempty"` // why the latest rollback was automatic
	// RollbackError says why the active code should have been rolled back automatically, and why it was not.
	RollbackError string `json:"rollbackError,omitempty"`
	// PreviousError says why a rollback would be refused now.
	PreviousError string `json:"previousError,omitempty"`
	// Unreadable counts the states that are known to be newer than the code of every host.
	Unreadable int `json:"unreadable,omitempty"`
	// Warnings say how the code does not fit a sample of the stored states. In the reply to a change, they are about
	// the new code or shadow.
	Warnings []string `json:"warnings,omitempty"`
	// Probation says that the active code may still be rolled back automatically.
	Probation bool               `json:"probation"`
	Active    ServiceCodeView    `json:"active"`
	Previous  *ServiceCodeView   `json:"previous"`
	Shadow    *ServiceShadowView `json:"shadow"`
	Nodes     []ServiceNodeView  `json:"nodes"` // the hosts that are up, by name
	// Recent counts the active code's last minute, and Total everything since each host started. Both sum all hosts
	// except the Unmeasured ones, which did not reply. They are nil if no host is left.
	Recent     *ServiceStatsView `json:"recent,omitempty"`
	Total      *ServiceStatsView `json:"total,omitempty"`
	Unmeasured []sharding.NodeID `json:"unmeasured,omitempty"`
}

// ServiceStatsView has the errors and the latency of a service.
type ServiceStatsView struct {
	Turns         uint64 `json:"turns"`
	Failed        uint64 `json:"failed"` // of Turns, like Bad and Unavailable
	Bad           uint64 `json:"bad"`
	Unavailable   uint64 `json:"unavailable"`
	Calls         uint64 `json:"calls"`
	FailedCalls   uint64 `json:"failedCalls"`
	FailedEffects uint64 `json:"failedEffects"`
	// The percentiles of a call's duration are upper bounds of histogram buckets. They are nil without calls, and
	// above the highest bound, 5 s.
	P50Seconds *float64 `json:"p50Seconds"`
	P99Seconds *float64 `json:"p99Seconds"`
}

// ServiceHistoryView is GET /cluster/services/{type}/history. It covers all releases of the service.
type ServiceHistoryView struct {
	Minutes    []ServiceMinuteView `json:"minutes"`    // oldest first; the last is not over yet
	Unmeasured []sharding.NodeID   `json:"unmeasured"` // hosts that did not reply
}

// ServiceMinuteView sums one minute over the hosts.
type ServiceMinuteView struct {
	Time string `json:"time"` // its start; RFC 3339, UTC
	ServiceStatsView
}

// ServiceCommandsView is GET /cluster/services/{type}/commands. It covers the active code's last minute.
type ServiceCommandsView struct {
	Commands   []CommandStatsView `json:"commands"`   // those with failed turns first, and then the busiest
	Unmeasured []sharding.NodeID  `json:"unmeasured"` // hosts that did not reply
}

// CommandStatsView sums the turns of one command, "alarm NAME" or "answer NAME" over the hosts.
type CommandStatsView struct {
	Command     string  `json:"command"`
	Rate        float64 `json:"rate"` // turns per second
	Turns       uint64  `json:"turns"`
	Failed      uint64  `json:"failed"` // of Turns, like the next four
	Refused     uint64  `json:"refused"`
	Bad         uint64  `json:"bad"`
	Unavailable uint64  `json:"unavailable"`
	// Timed counts the turns whose call was answered or has timed out. The percentiles are those of these turns, by
	// the duration of their call. They are rounded up, or nil, as in ServiceStatsView.
	Timed      uint64   `json:"timed"`
	P50Seconds *float64 `json:"p50Seconds"`
	P99Seconds *float64 `json:"p99Seconds"`
}

// ServiceCodeView is one release. Without URL and Digest, it is whatever each node's node.toml names.
type ServiceCodeView struct {
	URL     string `json:"url,omitempty"`
	Digest  string `json:"digest,omitempty"`
	Source  string `json:"source,omitempty"` // the module's file name
	Name    string `json:"name"`
	Release string `json:"release"`
	Version int    `json:"version"` // of the state; 0: unknown
}

// ServiceNodeView is a host of a type.
type ServiceNodeView struct {
	Node    sharding.NodeID   `json:"node"`
	Running *ServiceCodeView  `json:"running"`          // nil: nothing, and Error says why
	Drift   *ServiceCodeView  `json:"drift"`            // the code in its node.toml, if that is not the active code
	Error   string            `json:"error,omitempty"`  // why it cannot run the code, or did not reply
	Recent  *ServiceStatsView `json:"recent,omitempty"` // its part of the service's
}

// ServiceShadowView is a shadow with its counts of turns, summed over the hosts that are up.
type ServiceShadowView struct {
	ServiceCodeView
	Compared   uint64               `json:"compared"`
	Different  uint64               `json:"different"`            // of Compared
	Skipped    uint64               `json:"skipped"`              // not sampled, or with a state too new for the shadow
	NewerState uint64               `json:"newerState,omitempty"` // those of Skipped with such a state
	Errors     uint64               `json:"errors"`               // sent, without a valid answer
	LastError  string               `json:"lastError,omitempty"`  // of any host
	Commands   []ServiceCommandView `json:"commands"`             // by name
}

// ServiceCommandView counts the compared turns of one command, "alarm NAME" or "answer NAME".
type ServiceCommandView struct {
	Command   string `json:"command"`
	Compared  uint64 `json:"compared"`
	Different uint64 `json:"different"`
}

// ServiceDifferencesView is GET /cluster/services/{type}/differences.
type ServiceDifferencesView struct {
	Differences []ServiceDifferenceView `json:"differences"` // newest first
}

// ServiceDifferenceView is a turn on which the shadow has disagreed. It holds user data. Long values are clipped.
type ServiceDifferenceView struct {
	Time    string          `json:"time"` // RFC 3339, UTC
	Node    sharding.NodeID `json:"node"`
	ID      string          `json:"id"`
	Command string          `json:"command"`
	Message string          `json:"message"` // JSON
	Path    string          `json:"path"`    // of the first difference: outcome, reply.total, state.items[2]
	Active  string          `json:"active"`  // JSON; empty: there is no such value
	Shadow  string          `json:"shadow"`
}
