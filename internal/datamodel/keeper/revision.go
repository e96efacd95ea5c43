package keeper

import "context"

// Revision is a counter in a state that callers compare, to detect changes. It must never repeat.
type Revision uint64

// Revised is a state with a Revision. A put, an import and a revert raise it above every earlier one, and its commands
// use Next.
type Revised interface{ Revision() *Revision }

// RevisionAt returns a revision above all that were issued before a time in ms since 1970, because no entity sustains
// a change per microsecond. JavaScript represents it exactly until the year 2255.
func RevisionAt(ms uint64) Revision { return Revision(ms * 1000) }

type highestRevisionKey struct{}

// WithHighestRevision tells a turn that callers may hold a higher revision than its state has.
func WithHighestRevision(turn context.Context, r Revision) context.Context {
	return context.WithValue(turn, highestRevisionKey{}, r)
}

// Next returns the revision that a turn gives its change.
func (r Revision) Next(turn context.Context) Revision {
	highest, _ := turn.Value(highestRevisionKey{}).(Revision)
	return max(r, highest) + 1
}
