package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// WaitReady tells when a node serves, and what is missing where it does not.
func TestWaitReady(t *testing.T) { bubble.Test(t, testWaitReady) }

func testWaitReady(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	require.NoError(t, a.WaitReady(ctx))
	a.add(t, "x", 1)
	require.NoError(t, f.stop(a))
	require.ErrorContains(t, a.WaitReady(t.Context()), "the node stopped before it was ready")

	c := f.config("b")
	c.Types = nil
	n, err := New(c, Options{platform: f.platform("a")})
	require.NoError(t, err)
	short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	err = n.WaitReady(short)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	assert.ErrorContains(t, err, "the node does not run yet")
}
