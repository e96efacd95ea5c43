package drover

import (
	"embed"

	"github.com/droverhq/drover/internal/service/hook"
)

// source has the packages that a service in Go needs, which "drover service new" copies into a project. Only the
// module's root can embed them all without making each of them carry its own source.
//
// A pattern cannot exclude _test.go, so these match the names that do not end in "st". A test in sdk finds a file
// that they miss.
//
//go:embed LICENSE durable/*[^t].go durable/*[^s]t.go durable/service/*[^t].go
//go:embed durable/durabletest/*[^t].go durable/durabletest/*[^s]t.go
//go:embed sharding/*[^t].go sharding/*[^s]t.go sharding/jsonvalue/*[^t].go internal/base/jsonscan/*[^t].go
//go:embed internal/data/codec/*[^t].go internal/data/codec/*[^s]t.go internal/data/keeper/*[^t].go
//go:embed internal/service/contract/*[^t].go internal/service/contract/*[^s]t.go
//go:embed internal/base/secretfile/secretfile.go internal/base/savedtext/savedtext.go
//go:embed internal/base/savedtext/json.go internal/base/savedtext/lines.go
//go:embed durable/past.go durable/request.go internal/data/keeper/*[^s]t.go internal/data/keeper/host.go
//go:embed internal/data/collection/*[^t].go internal/data/delta/*[^t].go internal/data/index/*[^t].go
var source embed.FS

func init() { hook.Source = source }
