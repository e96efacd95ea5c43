//go:build !linux

package main

import "time"

var began = time.Now()

// clock is the time that has passed, with the turns of other programs.
func clock() time.Duration { return time.Since(began) }
