package membership

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// What an end means is said in one line, with the next step.
func TestQuorumReport(t *testing.T) {
	for _, c := range []struct {
		voters, up int
		votes      bool
		says, hint string
	}{
		{3, 3, false, "is not a voter: 3 of 3 voters stay up, and 1 more may be lost", "no action"},
		{5, 4, true, "remains a voter: 4 of 5 voters stay up, and 1 more may be lost", "no action"},
		{3, 2, true, "2 of 3 voters stay up, and one more failure loses the quorum",
			"; if neither comes: drover cluster forget a"},
		{3, 2, false, "2 of 3 voters stay up, and one more failure loses the quorum",
			"start another coordinator before"},
		{1, 1, false, "1 of 1 voters stay up, and one more failure loses the quorum", "start another coordinator"},
		{3, 1, true, "1 of 3 voters stay up, which is not a majority: until there is one",
			"start this node again, or another voter"},
		{1, 0, true, "0 of 1 voters stay up, which is not a majority", "start this node again"},
	} {
		text, hint := quorumReport("a", c.voters, c.up, c.votes)
		assert.Contains(t, text, c.says)
		assert.Contains(t, hint, c.hint)
	}
}
