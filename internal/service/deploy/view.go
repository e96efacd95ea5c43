package deploy

import (
	"time"

	"github.com/droverhq/drover/internal/base/redact"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// ServicesView is GET /cluster/services.
type ServicesView struct {
	Services []ServiceView `json:"services"` // by type
}

// ServiceView is the code of a type.
type ServiceView struct {
	Type sharding.TypeName `json:"type"`
	// Cause is what has activated the code. With file, each node runs the code in its node.toml.
	Cause   string  `json:"cause" oneOf:"file,swap,promote,rollback"`
	Changed *string `json:"changed"`           // RFC 3339, UTC; nil: never
	Failure string  `json:"failure,omitempty"` // why the latest rollback was automatic
	// Probation says that the active code may still be rolled back automatically.
	Probation bool               `json:"probation"`
	Active    ServiceCodeView    `json:"active"`
	Previous  *ServiceCodeView   `json:"previous"`
	Shadow    *ServiceShadowView `json:"shadow"`
	Nodes     []ServiceNodeView  `json:"nodes"` // the hosts that are up, by name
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
	Node    sharding.NodeID  `json:"node"`
	Running *ServiceCodeView `json:"running"`         // nil: nothing, and Error says why
	Drift   *ServiceCodeView `json:"drift"`           // the code in its node.toml, if that is not the active code
	Error   string           `json:"error,omitempty"` // why it cannot run the code, or did not reply
}

// ServiceShadowView is a shadow with its counts of turns, summed over the hosts that are up.
type ServiceShadowView struct {
	ServiceCodeView
	Compared  uint64               `json:"compared"`
	Different uint64               `json:"different"`           // of Compared
	Skipped   uint64               `json:"skipped"`             // not sampled, or with a state too new for the shadow
	Errors    uint64               `json:"errors"`              // sent, without a valid answer
	LastError string               `json:"lastError,omitempty"` // of any host
	Commands  []ServiceCommandView `json:"commands"`            // by name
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

func codeView(c protocol.ServiceCode) ServiceCodeView {
	v := ServiceCodeView{URL: redact.URL(c.URL), Source: c.Source, Name: c.Name, Release: c.Release, Version: c.Version}
	if l := locationOf(c); l.isModule() {
		v.Digest = l.module.String()
	}
	return v
}

// timestamp has a fixed width, so that timestamps sort as text.
func timestamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
