//go:build !linux

package main

import "time"

func processorTimeOf(int) time.Duration { return 0 }
