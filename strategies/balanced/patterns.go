package balanced

import (
	"encoding/binary"
	"math"
)

// Bursts come in patterns: one page or one job loads the same shards each time. A node that holds many shards of one
// pattern has high peaks, however good its average is. The memo keeps the principal components of the shards' rates,
// estimated by candid covariance-free incremental PCA, which needs no matrix and no parameter but a time constant.

const (
	// patternCount is how many components are kept.
	patternCount = 8
	// maxPatternShards is the size of the largest type that has them. They then still fit the memo.
	maxPatternShards = 2048
)

// loadings are the standard deviations that the patterns give to the traffic of a shard or a node, with signs.
type loadings [patternCount]float64

func (l *loadings) add(other *loadings, sign float64) {
	for k := range l {
		l[k] += float64(sign * other[k])
	}
}

// patterns holds the components. Each has one figure a shard, and its length is its variance.
type patterns [][]float64

func patternBytes(shards int) int { return patternCount * (4 + 2*shards) }

func newPatterns(shards int) patterns {
	p, all := make(patterns, patternCount), make([]float64, patternCount*shards)
	for k := range p {
		p[k] = all[k*shards : (k+1)*shards]
	}
	return p
}

// decodePatterns reads what append wrote.
func decodePatterns(b []byte, shards int) patterns {
	p := newPatterns(shards)
	for _, v := range p {
		scale := readFigure(b)
		for i := range v {
			v[i] = scale * float64(int16(uint16(b[4+2*i])|uint16(b[5+2*i])<<8))
		}
		b = b[4+2*shards:]
	}
	return p
}

// append writes each component as a scale and 16 bits a shard.
func (p patterns) append(b []byte) []byte {
	for _, v := range p {
		largest := 1.0
		for _, x := range v {
			if x = math.Abs(x); x > largest {
				largest = x
			}
		}
		b = appendFigure(b, largest/math.MaxInt16)
		factor := math.MaxInt16 / largest
		for _, x := range v {
			b = binary.LittleEndian.AppendUint16(b, uint16(int32(math.Floor(float64(x*factor)+0.5))))
		}
	}
	return b
}

func dot(a, b []float64) (sum float64) {
	b = b[:len(a)]
	for i, x := range a {
		sum += float64(x * b[i])
	}
	return sum
}

// learn adds one observation with a weight. deviations has each shard's distance from its average, and is used up.
func (p patterns) learn(deviations []float64, weight float64) {
	for _, v := range p {
		square := dot(v, v)
		if square == 0 { // each observation starts one more component
			factor := weight * math.Sqrt(dot(deviations, deviations))
			for i, d := range deviations {
				v[i] = factor * d
			}
			return
		}
		factor := weight * dot(v, deviations) / math.Sqrt(square)
		for i, d := range deviations {
			v[i] = float64((1-weight)*v[i]) + float64(factor*d)
		}
		explained := dot(v, deviations) / max(dot(v, v), 1)
		for i := range deviations {
			deviations[i] -= float64(explained * v[i])
		}
	}
}

// byShard returns the loadings of each shard, multiplied by unit.
func (p patterns) byShard(shards int, unit float64) []loadings {
	all := make([]loadings, shards)
	for k, v := range p {
		factor := unit / math.Sqrt(math.Sqrt(max(dot(v, v), 1)))
		for shard, x := range v {
			all[shard][k] = factor * x
		}
	}
	return all
}
