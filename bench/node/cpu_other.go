//go:build !linux

package main

import (
	"errors"
	"time"
)

func processorTimeOf(int) time.Duration { return 0 }

func allowedProcessors() ([]int, error) { return nil, errors.ErrUnsupported }

func pin(int) error { return errors.ErrUnsupported }
