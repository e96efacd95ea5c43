package durable

import (
	"bytes"

	"github.com/droverhq/drover/internal/data/keeper"
)

// highestRevision returns the highest keeper.Revision that a caller may hold, or 0.
func (e *entity) highestRevision() keeper.Revision {
	highest := e.history.current().revision
	if s, ok := e.state.(keeper.Revised); ok {
		highest = max(highest, *s.Revision())
	}
	return highest
}

// withNewRevision gives a replacement a revision that no caller holds. One that otherwise equals the present state gets
// the present revision, so that repeating a repair changes nothing.
func (e *entity) withNewRevision(next replacement) (replacement, error) {
	s, ok := next.state.(keeper.Revised)
	highest := e.highestRevision()
	if !ok || highest == 0 || *s.Revision() > highest {
		return next, nil
	}
	*s.Revision() = *e.state.(keeper.Revised).Revision()
	revised, err := e.fromValue(s)
	if err == nil && !bytes.Equal(revised.kept.all, e.kept.all) {
		*s.Revision() = highest + 1
		revised, err = e.fromValue(s)
	}
	next.row, next.kept = revised.row, revised.kept
	return next, err
}
