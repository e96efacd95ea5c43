package replication

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A standby can hear of a new term before it gets the term's first record. The owner must still yield.
func TestOwnerYieldsIfItsFirstRecordComesInALaterMessage(t *testing.T) {
	for name, lostRecords := range map[string]int{"logged": 1, "applied": 2, "applied long ago": 4} {
		t.Run(name, func(t *testing.T) {
			a, b, _, set := strictPair(t)
			settle(a, b)
			a.set("large", strings.Repeat("x", maxAppendBytes))
			head, log := *a.head, maps.Clone(a.log)
			for range lostRecords {
				a.set("x", "2")
				talk(a, b)
			}
			require.Equal(t, a.end(), a.committed)

			a.head, a.log, a.rows["x"] = &head, log, "1"
			a.restart()
			tell(2, set, a, b)
			settle(a, b)
			assert.Equal(t, stores(b), a.lastAsked().Set)
		})
	}
}

// A replica of an earlier release would take the term from an Append without records, and never answer Ahead.
func TestTimeoutResendsTheFirstRecordOfATerm(t *testing.T) {
	a, b, _, set := strictPair(t)
	settle(a, b)
	a.restart()
	tell(2, set, a, b)
	a.step(Opened{here, 2})
	a.out = nil
	a.wait(300 * time.Millisecond)
	require.NotEmpty(t, a.out)
	for _, c := range a.out {
		assert.NotEmpty(t, c.Message.Records)
	}
}
