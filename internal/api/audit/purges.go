package audit

import (
	"net/url"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// Purge is a purge of one entity or of a prefix. Exactly one of ID and Prefix is set.
type Purge struct {
	Type       sharding.TypeName
	ID, Prefix string
}

// Purge returns the purge that a record has requested, whatever its outcome. A dry run is none.
func (r *Record) Purge() (p Purge, ok bool) {
	path, rawQuery, _ := strings.Cut(r.Target, "?")
	query, err := url.ParseQuery(rawQuery)
	if err != nil || query.Get("accept_data_loss") != "1" || query.Get("dry_run") == "1" {
		return Purge{}, false
	}
	segments := strings.Split(path, "/")
	switch {
	case r.Action == spec.Purge.Audit && len(segments) == 6: // /cluster/entities/{type}/{id}/purge
		p.ID, _ = url.PathUnescape(segments[4]) // empty after an error
	case r.Action == spec.PurgeAll.Audit && len(segments) == 5: // /cluster/data/{type}/purge
		p.Prefix = query.Get("prefix")
	default:
		return Purge{}, false
	}
	p.Type = sharding.TypeName(segments[3])
	return p, p.ID+p.Prefix != ""
}
