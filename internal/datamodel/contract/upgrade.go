package contract

import (
	"context"
	"errors"
)

// UpgradeAnswer names the turn in which an operator's upgrade takes one step. It is an answer, so no caller can send
// it, and a library that does not know it fails only that turn. Its message is an UpgradeStep, and its reply lists the
// collections whose entries the code upgrades.
const UpgradeAnswer = "$drover.upgrade"

// UpgradeStep selects the entries that a step upgrades, besides the state. It may select none.
type UpgradeStep struct {
	Collection string   `json:"collection"`
	Keys       []string `json:"keys"`
	// Defaults has a library that knows the types of other collections treat them as upgraded too, so that their
	// entries get their defaults. One whose entries have no defaults adds NoDefaults to its reply.
	Defaults bool `json:"defaults,omitempty"`
}

// NoDefaults in the reply to an UpgradeStep says that the code reads all unlisted collections as they are stored.
const NoDefaults = "*"

// ErrNoShadow is the error of a call to the shadow of a service that has none.
var ErrNoShadow = errors.New("the service has no shadow: set one with drover service shadow")

type shadowContext struct{ context.Context }

// ToShadow returns a context with which Service.Turns and Service.Describe call the shadow instead of the active code.
// Derived contexts do not inherit that.
func ToShadow(ctx context.Context) context.Context { return shadowContext{ctx} }

// IsToShadow reports whether ToShadow has returned a context.
func IsToShadow(ctx context.Context) bool {
	_, is := ctx.(shadowContext)
	return is
}
