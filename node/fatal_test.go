package node

import (
	"errors"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFatalErrorDuringShutdownIsReturned(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	a.cancel()
	for !a.life.Stopping() {
		runtime.Gosched()
	}
	fault := errors.New("the disk has failed")
	a.life.Fail(fault)
	require.ErrorIs(t, f.stop(a), fault)
}
