package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Kinds gives the entity kind of each type that a node hosts. Kinds that read each other's state have one name.
type Kinds map[sharding.TypeName]string

// kindsTimeout is how long a host has to name its kinds before the next one is asked.
const kindsTimeout = 3 * time.Second

// withKinds returns the types with their kinds, which only their hosts know. A type without a host has none.
func (v Survey) withKinds(ctx context.Context, c Cluster) ([]Type, error) {
	types := slices.Clone(v.Types)
	answers := map[sharding.Member]Kinds{}
	for i, t := range types {
		hosts := v.Hosts[t.Name]
		for _, host := range hosts {
			if _, asked := answers[host]; !asked {
				asking, cancel := context.WithTimeout(ctx, kindsTimeout)
				answers[host], _ = c.Kinds(asking, host) // another host may answer
				cancel()
			}
			if types[i].Kind = answers[host][t.Name]; types[i].Kind != "" {
				break
			}
		}
		if len(hosts) > 0 && types[i].Kind == "" {
			return nil, &problem.Error{
				Kind:   problem.Unavailable,
				Detail: fmt.Sprintf("no node that hosts type %s answers", t.Name),
				Hint:   "see drover cluster members, then run the same command again",
			}
		}
	}
	return types, nil
}
