package protocol

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestFiguresStayInRange(t *testing.T) {
	for value, want := range map[float64]Figure{
		-1: 0, 0.02: 20_000, 4200: 4200 * FigureOne, 1e12 + 1: 1e18 + FigureOne, math.Inf(1): MaxFigure,
	} {
		assert.Equal(t, want, FigureOf(value), value)
	}
	assert.Zero(t, FigureOf(math.NaN()))
	assert.Equal(t, MaxFigure, MaxFigure.Plus(MaxFigure))
}

func TestAMetricKeepsFractionsOnlyUnderVersion15(t *testing.T) {
	var m Metric
	m.Add(1, 7*FigureOne)
	assert.Empty(t, m.Figures)
	m.Add(2, FigureOf(0.6))
	m.Add(3, FigureOne)
	for version, want := range map[uint8][]Figure{14: {7e6, 1e6, 1e6}, 15: {7e6, 6e5, 1e6}} {
		sent := MetricsUnder(version, []Metric{m})[0]
		assert.Equal(t, want, []Figure{sent.Figure(0), sent.Figure(1), sent.Figure(2)})
	}
	assert.Len(t, m.Figures, 3)
}
