package gossip

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRepeatedDecryptionFailuresWarn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &mismatches{log: io.Discard}
		for range 2 {
			for range mismatchMessages {
				fmt.Fprintln(m, "[ERR] memberlist: failed to receive: EOF")
				assert.Empty(t, m.warnings())
				fmt.Fprintln(m, "[ERR] memberlist: Decrypt packet failed: no installed keys could decrypt the message")
			}
			assert.Len(t, m.warnings(), 1)
			<-time.After(mismatchWindow + time.Second)
			assert.Empty(t, m.warnings())
		}
	})
}
