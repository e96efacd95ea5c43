//go:build !linux

package sys

import (
	"errors"
	"os"
)

// VolatileDir is empty: only Linux has a well-known memory-backed directory.
func VolatileDir() string { return "" }

// OpenPrivate is for files in VolatileDir.
func OpenPrivate(string) (*os.File, error) { return nil, errors.ErrUnsupported }
