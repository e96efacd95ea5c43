package workload

import (
	"math"
	"math/rand/v2"
)

// A seed must give the same workload on every platform. math.Exp, Log and Pow do not give the same bits everywhere, so
// this package uses only the operations that IEEE 754 rounds exactly. It also converts each product that is added to
// something with float64(), which keeps the compiler from fusing the two operations, as it does on arm64.

// stream names what random numbers are drawn for, so that one key of a workload does not change the others' draws.
type stream uint64

const (
	entityStream stream = iota + 1
	sizeStream
	hotStream
	burstStream
	arrivalStream // the last second of a round
	earlierArrivalStream
	metricStream // the factors of the metrics
	metricNoiseStream
)

type random struct{ *rand.PCG }

func newRandom(seed float64, of stream, n int) random {
	return random{rand.NewPCG(uint64(seed)*0x9e3779b97f4a7c15, (uint64(of)<<32|uint64(n))*0xbf58476d1ce4e5b9)}
}

func (r random) below(n int) int { return int(r.Uint64() % uint64(n)) }

// distinct draws k different numbers below n, or all n if there are fewer.
func (r random) distinct(k, n int) []int {
	var out []int
	for seen := map[int]bool{}; len(out) < min(k, n); {
		if i := r.below(n); !seen[i] {
			seen[i], out = true, append(out, i)
		}
	}
	return out
}

// normal approximates the standard normal distribution by the sum of twelve uniform numbers.
func (r random) normal() float64 {
	var sum int64
	for range 3 {
		for x, i := r.Uint64(), 0; i < 4; x, i = x>>16, i+1 {
			sum += int64(x & 0xffff)
		}
	}
	return float64(sum-6*0xffff) / (1 << 16)
}

// poisson draws how many messages arrive where mean are expected.
func (r random) poisson(mean float64) float64 {
	if mean >= 30 {
		return max(0, math.Round(mean+float64(math.Sqrt(mean)*r.normal())))
	}
	limit, product := pow(math.E, -mean), 1.0
	for n := 0.0; ; n++ {
		if product *= float64(r.Uint64()>>11) / (1 << 53); product <= limit {
			return n
		}
	}
}

// pow returns x to the power of y, for a positive x. It takes y to 16 binary places.
func pow(x, y float64) float64 {
	if y < 0 {
		return 1 / pow(x, -y)
	}
	bits, out := uint64(y*(1<<16)), 1.0
	for range bits >> 16 {
		out *= x
	}
	for fraction := uint16(bits); fraction != 0; fraction <<= 1 {
		if x = math.Sqrt(x); fraction>>15 == 1 {
			out *= x
		}
	}
	return float64(out)
}
