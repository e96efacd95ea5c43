//go:build !linux

package host

import "errors"

// mapping is never made here: only Linux tells which pages have been written. All pages are compared instead.
type mapping struct{ bytes []byte }

func mapImage(*image, int) (*mapping, error) { return nil, errors.ErrUnsupported }

func (*mapping) survey() bool      { return false }
func (*mapping) pristine(int) bool { return false }
func (*mapping) close() error      { return nil }
