package node

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestFatalErrorDuringShutdownIsReturned(t *testing.T) {
	bubble.Test(t, testFatalErrorDuringShutdownIsReturned)
}

func testFatalErrorDuringShutdownIsReturned(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.start(f.config("b")) // so that the shutdown takes time
	f.settled()
	a.cancel()
	synctest.Wait()
	require.True(t, a.life.Stopping())
	fault := errors.New("the disk has failed")
	a.life.Fail(fault)
	require.ErrorIs(t, f.stop(a), fault)
}
