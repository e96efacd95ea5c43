// Package forward has what the reverse proxies for proxy types and for workers share.
package forward

import (
	"maps"
	"net/http/httputil"
	"net/url"
	"regexp"
	"sync"

	"github.com/droverhq/drover/internal/base/keyrule"
)

var unescaped = regexp.MustCompile(`[^\w.~!$&'()*+,;=:@\[\]%/-]+`)

// EscapePath escapes what a path must not contain. Given any of it, net/url decodes all other escapes, such as %2F.
func EscapePath(u *url.URL) {
	if u.RawPath != "" {
		u.RawPath = unescaped.ReplaceAllStringFunc(u.RawPath, url.PathEscape)
	}
}

// RewriteClient removes the reserved headers, and appends the client to X-Forwarded-For. The other forwarding headers
// of a load balancer stay.
func RewriteClient(r *httputil.ProxyRequest) {
	maps.DeleteFunc(r.Out.Header, func(name string, _ []string) bool { return keyrule.IsReserved(name) })
	KeepHeaders(r, "X-Forwarded-For")
	r.SetXForwarded()
	KeepHeaders(r, "Forwarded", "X-Forwarded-Host", "X-Forwarded-Proto")
}

// KeepHeaders restores headers that ReverseProxy has removed.
func KeepHeaders(r *httputil.ProxyRequest, names ...string) {
	for _, name := range names {
		if values, has := r.In.Header[name]; has {
			r.Out.Header[name] = values
		}
	}
}

// BufferSize is the length of the buffers in Buffers.
const BufferSize = 32 << 10

// Buffers is the pool of all proxies.
var Buffers httputil.BufferPool = &bufferPool{sync.Pool{New: func() any { return new([BufferSize]byte) }}}

type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte  { return p.pool.Get().(*[BufferSize]byte)[:] }
func (p *bufferPool) Put(b []byte) { p.pool.Put((*[BufferSize]byte)(b)) }
