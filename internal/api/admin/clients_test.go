package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/sharding"
)

func TestKeysThatExpireSoonAreNotDurable(t *testing.T) {
	for retryFor, want := range map[time.Duration]bool{time.Second: false, minRetryFor: true} {
		c := Config{Kinds: map[string]sharding.Kind{"own": builtin.Service("own", retryFor)}}
		c.File = &config.Config{}
		c.File.Types = []config.Type{
			{Name: "compiled", Entity: "own"},
			{Name: "service", Entity: "http", Service: config.Service{RetryFor: retryFor}},
		}
		assert.Equal(t, map[sharding.TypeName]*bool{"compiled": &want, "service": &want}, durableTypes(c))
	}
}
