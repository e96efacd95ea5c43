package balanced

// The moves of a plan depend on each other: a node takes a shard because it gives another away. But the host lets
// standbys take over first, while copies may wait until the plan is replaced, or be refused under a rule with atleast.
// The part that is carried out then does harm, and the next plan undoes it. So after a plan that was not completed, no
// node both gives and takes, and each move helps whichever others are made.

// noteSkipped compares the recorded moves with the owners. If none was ever made, the strategy may be a shadow.
func (r *search) noteSkipped() {
	m := r.memo
	if m == nil || r.s.Standby == nil {
		return
	}
	made, skipped := false, false
	for shard, owner := range r.owners {
		switch row := m.row(shard); {
		case row.source() < 0:
		case uint32(row.source()) == owner:
			skipped = true
			row.setSource(-1)
		default:
			made = true
		}
	}
	r.independent = made && skipped
}
