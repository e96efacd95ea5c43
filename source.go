package drover

import (
	"embed"

	"github.com/droverhq/drover/internal/service/hook"
)

// source has the packages that generated Go projects may need; package gosource selects those that they import. Only
// the module's root can embed them all without making each of them carry its own source.
//
// A pattern cannot exclude _test.go, so these match every other ending that occurs. A test in sdk finds a file that
// they miss.
//
//go:embed LICENSE go.mod go.sum durable/*[^t].go durable/*[^s]t.go durable/internal/*/*[^t].go
//go:embed durable/internal/*/*[^s]t.go durable/internal/*/*[^e]st.go
//go:embed durable/service/*[^t].go durable/durabletest/*[^t].go durable/durabletest/*[^s]t.go sharding/*[^t].go
//go:embed sharding/*[^s]t.go sharding/*/*[^t].go sharding/*/*[^s]t.go pluginapi/*[^t].go pluginapi/*[^s]t.go
//go:embed pluginapi/*[^t]est.go pluginapi/*/*[^t].go host/*[^t].go host/*[^s]t.go host/*[^e]st.go
//go:embed host/harness/*[^t].go host/harness/*/*[^t].go host/harness/*/*[^s]t.go host/harness/*/*[^_]test.go
//go:embed host/internal/*/*[^t].go host/internal/*/*[^s]t.go host/internal/*/*[^e]st.go strategies/*/*[^t].go
//go:embed strategies/*/*[^e]st.go strategies/*/*[^t]est.go internal/base/*/*[^t].go internal/base/*/*[^s]t.go
//go:embed internal/base/*/*[^t]est.go internal/cluster/*/*[^t].go internal/cluster/*/*[^s]t.go
//go:embed internal/cluster/*/*[^e]st.go internal/cluster/*/*/*[^t].go internal/strategy/*/*[^t].go
//go:embed internal/strategy/*/*[^s]t.go internal/strategy/*/*[^e]st.go internal/strategy/*/*[^t]est.go
//go:embed internal/service/contract/*[^t].go internal/service/contract/*[^s]t.go internal/service/hook/*[^t].go
//go:embed internal/data/codec/*[^t].go internal/data/codec/*[^s]t.go internal/data/keeper/*[^t].go
//go:embed internal/data/keeper/*[^s]t.go internal/data/keeper/*[^e]st.go internal/data/collection/*[^t].go
//go:embed internal/data/delta/*[^t].go internal/data/index/*[^t].go internal/data/split/*[^t].go
//go:embed internal/data/split/*[^s]t.go internal/data/loadmeter/*[^t].go internal/data/loadmeter/*[^_]test.go
//go:embed internal/worker/workerapi/*[^t].go internal/worker/holder/*[^t].go worker/*[^t].go
//go:embed internal/api/endpoint/*[^s]t.go internal/api/wire/*[^t].go
var source embed.FS

func init() { hook.Source = source }
