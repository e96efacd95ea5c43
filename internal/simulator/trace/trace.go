// Package trace reads a history of traffic from a CSV file, and plays it as a workload of the strategy simulator. It
// calls no strategy.
//
// The header and the first values settle the columns. Then the file is read twice, and its rows may be in any order.
// The first pass checks it and finds its time span, and the second adds each row to a table of seconds and shards.
// That table is bounded, so a long trace is played faster.
package trace

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

const (
	// DefaultRounds is two hours of simulated time.
	DefaultRounds = 3600
	// maxDays bounds the time span. A longer one usually comes from a row with a default time, such as 1970.
	maxDays = 400
	// sampledTimes is how many of the earliest distinct seconds give the interval between samples.
	sampledTimes = 1024
)

// Options say how a trace is read and played.
type Options struct {
	// Shards is the number of shards. With InferShards, a trace of shard numbers has as many as it names instead.
	Shards      int
	InferShards bool
	// Rounds is the most rounds to play; 0 is DefaultRounds.
	Rounds int
	// KeySeparator ends the shard key in an entity ID; if it is empty, the key is the whole ID.
	KeySeparator string
	// Columns has the header's name for time, entity, shard, count or bytes, where that is not a usual one. An empty
	// name says that the file has no such column.
	Columns map[string]string
	// Metrics names the columns that are metrics of the shards.
	Metrics []string
}

// Trace is a file that has been read.
type Trace struct {
	Summary

	rates [][]float64 // by simulated second and shard: messages a second
	sizes [][]float64 // by round and shard: bytes; nil if the file has none

	levels [][][]float64 // by metric, simulated second and shard
}

// Error says what is wrong with a file, and where.
type Error struct {
	Line    int // from 1; 0 for the file as a whole
	Message string
}

// Error implements error.
func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Message
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Message)
}

func errorAt(line int, format string, args ...any) error {
	return &Error{Line: line, Message: fmt.Sprintf(format, args...)}
}

// Open reads the file at a path.
func Open(path string, o Options) (*Trace, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	t, err := Read(f, o)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return t, nil
}

// Read reads a trace. It copies a stream that cannot be read twice, such as a pipe, to a temporary file. An error in
// the contents is an *Error.
func Read(r io.Reader, o Options) (*Trace, error) {
	if at, ok := r.(interface {
		io.ReaderAt
		io.Seeker
	}); ok {
		start, err1 := at.Seek(0, io.SeekCurrent)
		end, err2 := at.Seek(0, io.SeekEnd) // a log may grow while it is read
		if err1 == nil && err2 == nil {
			return read(&file{data: io.NewSectionReader(at, start, end-start), names: o.Columns}, o)
		}
	}
	spool, err := os.CreateTemp("", "drover-trace-")
	if err != nil {
		return nil, err
	}
	if os.Remove(spool.Name()) != nil { // where an open file can be removed, even a kill leaves nothing behind
		defer func() { _ = os.Remove(spool.Name()) }()
	}
	defer func() { _ = spool.Close() }() // its contents are not needed any more
	size, err := io.Copy(spool, r)
	if err != nil {
		return nil, err
	}
	return read(&file{data: io.NewSectionReader(spool, 0, size), names: o.Columns}, o)
}

func read(f *file, o Options) (*Trace, error) {
	if err := checkColumns(o.Columns); err != nil {
		return nil, err
	}
	if err := f.nameMetrics(o.Metrics); err != nil {
		return nil, err
	}
	if err := f.readHeader(); err != nil {
		return nil, err
	}
	s := &survey{options: o, series: allSeries{}, keys: heavyKeys{}, sample: newSizeSample(),
		distinct: distinctKeys{hashes: map[uint64]struct{}{}}}
	if err := f.each(s.add); err != nil {
		return nil, err
	}
	if err := s.check(&f.header); err != nil {
		return nil, err
	}
	t := newTable(s, &f.header)
	t.warn(s, f)
	if err := f.each(t.add); err != nil {
		return nil, err
	}
	trace := t.finish()
	if err := trace.checkLevels(t.fractional); err != nil {
		return nil, err
	}
	return trace, nil
}

// survey is the first pass.
type survey struct {
	options Options

	rows                int
	messages            float64
	first, last         int64 // seconds
	firstLine, lastLine int
	earliest            []int64 // distinct seconds, ascending
	series              allSeries
	shards, shardsLine  int // one more than the highest shard number
	keys                heavyKeys
	distinct            distinctKeys
	separated           int // rows whose ID contains the key separator
	sample              *sizeSample
}

func (s *survey) add(r *row) error {
	if s.rows == 0 || r.second < s.first {
		s.first, s.firstLine = r.second, r.line
	}
	if s.rows == 0 || r.second > s.last {
		s.last, s.lastLine = r.second, r.line
	}
	s.rows, s.messages = s.rows+1, s.messages+r.count
	s.earliest = keepEarliest(s.earliest, r.second, sampledTimes)
	s.series.add(r)
	if r.entity == "" {
		if r.shard >= s.shards {
			s.shards, s.shardsLine = r.shard+1, r.line
		}
		return nil
	}
	key, _ := locate(r.entity, s.options.KeySeparator, 1)
	if s.distinct.add(key); key != r.entity {
		s.separated++
	}
	if s.keys.add(key, r.count); r.hasBytes {
		s.sample.add(r.entity, r.bytes)
	}
	return nil
}

// check refuses a trace whose rows are valid, but make no sense together. It settles the number of shards.
func (s *survey) check(h *header) error {
	o, byShard := &s.options, h.at[entityColumn] < 0
	if byShard && o.InferShards {
		o.Shards = s.shards
	}
	switch {
	case s.rows == 0:
		return errorAt(h.line, "no row follows the header")
	case o.Shards < 1:
		return errors.New("a trace needs at least one shard")
	case byShard && o.KeySeparator != "":
		return errorAt(h.line, "a key separator needs a column of entity IDs, but the trace has only shards")
	case s.shards > o.Shards:
		return errorAt(s.shardsLine, "there is no shard %d: shards are 0 to %d; raise the number of shards",
			s.shards-1, o.Shards-1)
	case s.last-s.first > maxDays*day:
		return errorAt(s.lastLine, "this time is %d days after that in line %d: correct the wrong one, or use at "+
			"most %d days", (s.last-s.first)/day, s.firstLine, maxDays)
	case h.mayBeSerial && s.first >= firstSerial && s.last <= lastSerial && s.last-s.first <= maxDays:
		return errorAt(s.firstLine, "times such as %d may be seconds or a spreadsheet's days: format them as dates, "+
			"or name the column time_s or time_days", s.first)
	}
	return nil
}

// interval returns the usual number of seconds between two times. It is 1 in a busy log, and 60 for samples or times
// that are a minute apart.
func (s *survey) interval() int64 {
	gaps := make([]int64, 0, len(s.earliest))
	for i := 1; i < len(s.earliest); i++ {
		gaps = append(gaps, s.earliest[i]-s.earliest[i-1])
	}
	if len(gaps) == 0 {
		return 1
	}
	slices.Sort(gaps)
	return gaps[(len(gaps)-1)/2]
}
