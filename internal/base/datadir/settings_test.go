package datadir

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

func TestOnlyANewNameInANewPlaceIsACopy(t *testing.T) {
	was := Settings{Cluster: "shop", Join: []string{"a:1", "b:1"}, Address: "a:2"}
	for name, tc := range map[string]struct {
		now     Settings
		before  func(*Dir)
		refused bool
	}{
		"a restart":        {now: was},
		"new addresses":    {now: Settings{"shop", []string{"x:1"}, "x:2"}},
		"a new name":       {now: Settings{"store", []string{"b:1", "a:1"}, "a:2"}},
		"with other seeds": {now: Settings{"drill", []string{"x:1"}, "a:2"}, refused: true},
		"on another host":  {now: Settings{"drill", was.Join, "x:2"}, refused: true},
		"without a record": {
			now: Settings{"drill", nil, "x:2"}, before: func(d *Dir) { os.Remove(d.Path(settingsFile)) },
		},
		"without a cluster": {
			now: Settings{"drill", nil, "x:2"}, before: func(d *Dir) { d.identity.Cluster = sharding.Incarnation{} },
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, err := Open(t.TempDir(), "a")
			require.NoError(t, err)
			defer d.Close()
			require.NoError(t, d.RecordSettings(was))
			require.NoError(t, d.SetCluster(sharding.NewIncarnation()))
			if tc.before != nil {
				tc.before(d)
			}
			for range 2 {
				if err := d.RecordSettings(tc.now); tc.refused {
					require.ErrorAs(t, err, new(*CopyError))
				} else {
					require.NoError(t, err)
				}
			}
		})
	}
}
