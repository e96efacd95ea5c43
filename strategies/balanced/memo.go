package balanced

import (
	"encoding/binary"
	"math"

	"github.com/droverhq/drover/pluginapi"
)

const (
	// memoVersion is the first word of a memo, or else levelsVersion if it is about a metric. One with another version
	// or size is ignored.
	memoVersion, levelsVersion = 1, 2
	// A memo has a header and a row for each shard.
	headerBytes, rowBytes = 52, 10
	// maxMemoShards is the size of the largest type that has a memo. With more, it would exceed the limit.
	maxMemoShards = 6500
)

// memo is what a rebalance leaves for the next one. The rows stay encoded, since a call reads each only once or twice.
type memo struct {
	version uint64
	now     uint64  // the input's time at the last update
	seconds float64 // for how long traffic has been observed

	// See forecast.go.
	burstiness float64 // the part of the recent past in which single seconds varied by more than chance
	drifting   float64 // likewise for the fast averages
	variance   float64 // of the fast averages around the slow ones, as a multiple of that of Poisson arrivals
	// With a metric, variance is that of a node's level instead, where its share is 1.
	adoption float64 // the weight of the recent rates in the last forecast
	copied   float64 // the part of all state that recent plans have copied

	// The baseline is the cluster and the load that the recorded moves were made for; see baseline.go.
	fingerprint     uint64
	baselineSeconds float64 // seconds when it was taken

	rows     []byte
	patterns patterns // nil unless traffic is bursty
}

// readMemo returns a copy of the input's memo, or an empty one. It returns nil for a type that has none.
func readMemo(s *pluginapi.Snapshot, ofLevels bool) *memo {
	m, rows := &memo{version: memoVersion, now: s.Now, variance: 1}, len(s.Owners)
	if ofLevels {
		m.version, m.variance = levelsVersion, 0
	}
	if rows > maxMemoShards && !ofLevels {
		return nil
	} else if rows > maxMemoShards {
		rows = sampledShards
	}
	m.rows = make([]byte, rowBytes*rows)
	b, le := s.Memo, binary.LittleEndian
	rest := len(b) - headerBytes - len(m.rows)
	if rest != 0 && rest != patternBytes(len(s.Owners)) || le.Uint64(b) != m.version {
		return m
	}
	m.now, m.fingerprint = le.Uint64(b[8:]), le.Uint64(b[16:])
	for i, f := range m.figures() {
		*f = readFigure(b[24+4*i:])
	}
	if copy(m.rows, b[headerBytes:]); rest > 0 {
		m.patterns = decodePatterns(b[len(b)-rest:], len(s.Owners))
	}
	return m
}

// advance moves the memo on to the input's time, and returns how many seconds the call stands for.
func (m *memo) advance(s *pluginapi.Snapshot) float64 {
	step := min(float64(s.Now-min(m.now, s.Now))/1000, maxStep)
	if m.seconds == 0 {
		step = 1
	}
	m.now, m.seconds = s.Now, m.seconds+step
	return step
}

// readFigure reads a float32. It returns 0 for one that is negative or not finite.
func readFigure(b []byte) float64 {
	if x := math.Float32frombits(binary.LittleEndian.Uint32(b)); x >= 0 && x <= math.MaxFloat32 {
		return float64(x)
	}
	return 0
}

func appendFigure(b []byte, x float64) []byte {
	return binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(min(x, math.MaxFloat32))))
}

func (m *memo) figures() [7]*float64 {
	return [...]*float64{&m.seconds, &m.burstiness, &m.variance, &m.drifting, &m.copied, &m.adoption,
		&m.baselineSeconds}
}

func (m *memo) encode() []byte {
	if m == nil {
		return nil
	}
	size := headerBytes + len(m.rows)
	if m.patterns != nil {
		size += patternBytes(len(m.rows) / rowBytes)
	}
	b := make([]byte, 0, size)
	for _, word := range [...]uint64{m.version, m.now, m.fingerprint} {
		b = binary.LittleEndian.AppendUint64(b, word)
	}
	for _, f := range m.figures() {
		b = appendFigure(b, *f)
	}
	return m.patterns.append(append(b, m.rows...))
}

// row is what the memo holds of one shard.
type row [rowBytes]byte

func (m *memo) row(shard int) *row { return (*row)(m.rows[shard*rowBytes:]) }

// long returns the shard's long average, in the unit of rate_slow.
func (r *row) long() float64     { return float64(binary.LittleEndian.Uint32(r[:])) }
func (r *row) setLong(x float64) { binary.LittleEndian.PutUint32(r[:], toRate(x+0.5)) }

// baseline returns the shard's load in a measured resource. It is stored with 8 bits of mantissa and no sign.
func (r *row) baseline(res resource) float64 {
	return float64(math.Float32frombits(uint32(min(binary.LittleEndian.Uint16(r[4+2*res:]), 0xfe00)) << 15))
}

func (r *row) setBaseline(res resource, x float64) {
	binary.LittleEndian.PutUint16(r[4+2*res:], uint16((math.Float32bits(float32(x))+1<<14)>>15))
}

// source returns the index of the node that a plan has taken the shard from since the baseline, or -1.
func (r *row) source() int         { return int(binary.LittleEndian.Uint16(r[8:])) - 1 }
func (r *row) setSource(index int) { binary.LittleEndian.PutUint16(r[8:], uint16(index+1)) }

// toRate converts a rate that is not negative to the unit of a column, below the value that means unknown.
func toRate(x float64) uint32 { return uint32(min(x, float64(pluginapi.UnknownLoad-1))) }
