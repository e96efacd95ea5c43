package sys

import "errors"

// ErrInterrupted is the cause of a context that has ended by SIGINT.
var ErrInterrupted = errors.New("interrupted")
