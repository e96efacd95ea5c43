package protocol

import "math"

// RoundSum rounds a sum of the values of figures to their precision, so that 0.1 and 0.2 make 0.3.
func RoundSum(sum float64) float64 {
	if sum > MaxLoad {
		return math.Round(sum)
	}
	return FigureOf(sum).Float()
}
