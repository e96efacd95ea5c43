// Package seeded makes the random choices of tests, which follow from the environment variable TEST_SEED.
//
// Each place that calls one of them has its own sequence, so its choices do not depend on which other tests run, or in
// which order. Without TEST_SEED, the seed is random. It is printed, which `go test` shows if a test fails.
package seeded

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"

	"github.com/cespare/xxhash/v2"
)

var seed = sync.OnceValue(func() uint64 {
	n := rand.Uint64()
	if text := os.Getenv("TEST_SEED"); text != "" {
		var err error
		if n, err = strconv.ParseUint(text, 10, 64); err != nil {
			panic(fmt.Sprintf("TEST_SEED=%s: want a decimal number", text))
		}
	}
	fmt.Fprintf(os.Stderr, "TEST_SEED=%d\n", n)
	return n
})

type site struct {
	file string
	line int
}

var (
	mu        sync.Mutex
	sequences = map[site]*rand.Rand{}
)

// next returns a new generator from the sequence of the exported function's caller.
func next() *rand.Rand {
	_, file, line, _ := runtime.Caller(2)
	at := site{filepath.Base(file), line}
	mu.Lock()
	defer mu.Unlock()
	if sequences[at] == nil {
		sequences[at] = rand.New(rand.NewPCG(seed(), xxhash.Sum64String(at.file)+uint64(line)))
	}
	return rand.New(rand.NewPCG(sequences[at].Uint64(), 0))
}

// Uint64 returns any number.
func Uint64() uint64 { return next().Uint64() }

// N returns a number from 0 to n-1.
func N[Int ~int | ~int64 | ~uint64](n Int) Int { return Int(next().Uint64N(uint64(n))) }

// Perm returns the numbers from 0 to n-1 in a random order.
func Perm(n int) []int { return next().Perm(n) }

// Shuffle puts n elements in a random order.
func Shuffle(n int, swap func(i, j int)) { next().Shuffle(n, swap) }
