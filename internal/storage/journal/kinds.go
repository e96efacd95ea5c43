package journal

import (
	"context"

	"github.com/droverhq/drover/sharding"
)

// ServiceKind is recorded for both kinds of service, since they store the same state. Neither name would do: a program
// may have a kind that is called "http".
const ServiceKind = "a service (http or wasm)"

// KindRecords remembers which entity kind has written the state of each type. Rows do not say so themselves, and
// another kind would read them as its own.
type KindRecords interface {
	// RecordedKind returns "" if there is no record.
	RecordedKind(ctx context.Context, t sharding.TypeName) (string, error)
	RecordKind(ctx context.Context, t sharding.TypeName, kind string) error
	HasRows(ctx context.Context, t sharding.TypeName) (bool, error)
}

// CheckKind returns the kind that has written the state of a type, if it is not the configured one. That record stays,
// so that each start reports it. If the type has no state or no record, the configured kind is recorded.
func CheckKind(ctx context.Context, r KindRecords, t sharding.TypeName, configured string) (other string, err error) {
	recorded, err := r.RecordedKind(ctx, t)
	if err != nil || recorded == configured {
		return "", err
	}
	if recorded != "" {
		switch has, err := r.HasRows(ctx, t); {
		case err != nil:
			return "", err
		case has:
			return recorded, nil
		}
	}
	return "", r.RecordKind(ctx, t, configured)
}
