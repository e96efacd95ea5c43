package spec

import "github.com/droverhq/drover/sharding"

// JSONLines is the content type of an export and of an import.
const JSONLines = "application/jsonl"

// ExportFailure begins the last line of an export that has failed. The value is a problem.
const ExportFailure = `{"error":`

// ExportRequest selects the entities of GET /cluster/data/{type}/export.
type ExportRequest struct {
	Type   sharding.TypeName
	Prefix string
	Log    bool
}
