package durable

import "github.com/droverhq/drover/internal/data/keeper"

func (e *entity) LiveState() any            { return e.state }
func (e *entity) Alarms() map[string]*alarm { return e.alarms }
func (e *entity) StoredState() (unknown, corrupt bool) {
	return e.baseline().unknown, e.baseline().corrupt
}
func (e *entity) Report(op keeper.Op) keeper.Report { return operator{e}.report(op) }
