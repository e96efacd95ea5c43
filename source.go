package drover

import (
	"embed"

	"github.com/droverhq/drover/internal/base/hook"
)

// source has the packages that generated Go projects may need; package gosource selects those that they import. Only
// the module's root can embed them all without making each of them carry its own source.
//
// A pattern cannot exclude _test.go, so these match every other ending that occurs. A test in sdk finds a file that
// they miss.
//
//go:embed LICENSE go.mod go.sum durable/*[^t].go durable/*[^s]t.go durable/internal/*/*[^t].go
//go:embed durable/internal/*/*[^s]t.go durable/internal/*/*[^e]st.go durable/service/*[^t].go
//go:embed durable/durabletest/*[^t].go durable/durabletest/*[^s]t.go sharding/*[^t].go sharding/*[^s]t.go
//go:embed worker/*[^t].go pluginapi/*[^t].go pluginapi/*[^s]t.go pluginapi/*[^t]est.go pluginapi/policy/*[^t].go
//go:embed strategies/*/*[^t].go strategies/*/*[^e]st.go strategies/*/*[^t]est.go host/*[^t].go host/*[^s]t.go
//go:embed host/*[^e]st.go host/harness/*[^t].go host/harness/*/*[^t].go host/harness/*/*[^s]t.go
//go:embed host/harness/*/*[^_]test.go host/internal/fuel/*[^t].go host/internal/fuel/*[^s]t.go
//go:embed host/internal/fuel/*[^e]st.go host/internal/wasmbin/*[^t].go internal/base/*/*[^t].go
//go:embed internal/base/*/*[^s]t.go internal/base/*/*[^e]st.go internal/base/*/*[^t]est.go
//go:embed internal/encoding/*/*[^t].go internal/encoding/*/*[^s]t.go internal/datamodel/*/*[^t].go
//go:embed internal/datamodel/*/*[^s]t.go internal/datamodel/*/*[^e]st.go internal/protocol/*[^t].go
//go:embed internal/protocol/*[^s]t.go internal/protocol/*/*[^t].go internal/protocol/*/*[^s]t.go
//go:embed internal/placement/*/*[^t].go internal/placement/*/*[^s]t.go internal/placement/scheduler/*/*[^t].go
//go:embed internal/simulator/*/*[^t].go internal/simulator/*/*[^s]t.go internal/storage/replication/*[^t].go
//go:embed internal/storage/replication/*[^s]t.go internal/worker/holder/*[^t].go internal/api/endpoint/*[^s]t.go
//go:embed internal/api/endpoint/*[^t].go internal/api/wire/*[^t].go worker/workertest/*[^t].go
var source embed.FS

func init() { hook.Source = source }
