package durablehost

import (
	"context"

	"github.com/droverhq/drover/internal/storage/shardlog"
)

// changingCode is a service whose code can be replaced. Subscribers hear of that as they do of a record.
type changingCode interface {
	OnChange(notify func()) (cancel func())
}

// Subscribe calls notify(false) whenever an entity has appended a record. That is before the commit: a read that is
// sent then waits for it. It calls notify(true) once this generation of the shard has ended, after which changes go
// unreported. notify must not block, and may still be called while cancel runs.
func (s *Shard) Subscribe(entity string, notify func(ended bool)) (cancel func(), err error) {
	unsubscribe := s.Log.Subscribers.Add(entity, s.Status.Serves, notify)
	if unsubscribe == nil {
		return nil, shardlog.ErrNotHere
	}
	stop := context.AfterFunc(s.Context, func() { notify(true) })
	forgetCode := func() {}
	if code, ok := s.Type.Service.(changingCode); ok {
		forgetCode = code.OnChange(func() { notify(false) })
	}
	return func() {
		stop()
		forgetCode()
		unsubscribe()
	}, nil
}
