package replication

import (
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/assert"
)

// A record that has been trimmed can be collected, although a later one stays in the log.
func TestTrimFreesRecords(t *testing.T) {
	l := log{records: make([]Record, 0, 2)}
	value := make([]byte, 1<<20)
	trimmed := weak.Make(&value[0])
	l.add(Record{Mark: Mark{At: 1}, Rows: []Row{{Value: value}}})
	l.add(Record{Mark: Mark{At: 2}})
	l.trim(1)
	runtime.GC()
	assert.Nil(t, trimmed.Value())
	assert.Equal(t, Mark{At: 2}, l.mark(2))
}
