package httpapi

import (
	"net/http"
	"slices"

	"github.com/droverhq/drover/internal/base/problem"
)

// pathHeader repeats the escaped path, as the client wrote it.
const pathHeader = "Drover-Path"

// checkPath rejects a request whose path has changed its meaning on the way. A proxy that decodes and resolves paths
// turns the ID "../credit/dave" into another entity, or into another route. The header never selects the route,
// because that would bypass the proxy's access rules.
func checkPath(r *http.Request) error {
	for _, written := range r.Header[pathHeader] {
		arrived := writtenPath(r.URL)
		got, _ := split(arrived) // nil differs from every path
		if want, err := split(written); err != nil || !slices.Equal(want, got) {
			return &problem.Error{
				Kind:   problem.BadRequest,
				Detail: "a proxy has changed the path " + quote(written) + " to " + quote(arrived),
				Hint:   "make it pass paths on unchanged; in nginx, write proxy_pass without a path or a final slash",
			}
		}
	}
	return nil
}
