package entity

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/builtin"
)

// A single slow turn of a service is found even if the node is so busy that it samples hardly any message.
func TestSlowTurnOfABusyServiceIsRanked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShopWith(t, builtin.Service(contract.KindHTTP, 0), &waitingService{}, nil, 1, Habits{})
		s.meter.hot.Report("t", s.Has, time.Second, 1<<30)
		s.shards.get(0).timing.Store(math.MaxUint32)

		<-s.ask("slow", "plus", 1, 0)
		s.pass(slowFor - time.Second)
		assert.Equal(t, []string{"slow=2500000000"}, values(s.Outliers().Slowest))
		s.pass(2 * time.Second)
		assert.Empty(t, s.Outliers().Slowest)
	})
}
