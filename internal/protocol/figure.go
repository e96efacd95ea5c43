package protocol

import (
	"math"
	"strconv"
)

// Figure is the value of a metric for one shard, in millionths. To count figures against a limit, use the columns of
// pluginapi.ShardLoads.Scaled, whose sums cannot overflow.
type Figure uint64

const (
	// FigureOne is the figure of the value 1.
	FigureOne Figure = 1_000_000
	// MaxLoad is the largest value of a metric, and MaxFigure its figure.
	MaxLoad   = 1e13
	MaxFigure = MaxLoad * FigureOne
	// NoFigure stands for a value that has not been measured. The figure 0 is a measurement.
	NoFigure Figure = math.MaxUint64

	maxWhole = math.MaxUint32 - 1
)

// FigureOf returns the figure that is nearest to a value. That of a negative value, or of NaN, is 0.
func FigureOf(value float64) Figure {
	if !(value > 0) {
		return 0
	}
	whole, fraction := math.Modf(min(value, MaxLoad))
	return Figure(whole)*FigureOne + Figure(math.Round(fraction*float64(FigureOne)))
}

// Float returns the value of a measured figure.
func (f Figure) Float() float64 { return float64(f) / float64(FigureOne) }

// Whole returns the nearest whole value of a measured figure, but at most what a ShardValue can hold.
func (f Figure) Whole() uint32 {
	return uint32(min((min(f, MaxFigure)+FigureOne/2)/FigureOne, maxWhole))
}

// IsWhole reports whether Whole is exact.
func (f Figure) IsWhole() bool { return f%FigureOne == 0 && f <= maxWhole*FigureOne }

// Plus returns the sum of two measured figures, but at most MaxFigure.
func (f Figure) Plus(other Figure) Figure {
	f = min(f, MaxFigure)
	return f + min(other, MaxFigure-f)
}

func (f Figure) String() string {
	if f == NoFigure {
		return "unknown"
	}
	return strconv.FormatFloat(f.Float(), 'f', -1, 64)
}
