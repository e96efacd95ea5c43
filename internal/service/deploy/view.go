package deploy

import (
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/redact"
	"github.com/droverhq/drover/internal/protocol"
)

func codeView(c protocol.ServiceCode) spec.ServiceCodeView {
	v := spec.ServiceCodeView{
		URL: redact.URL(c.URL), Source: c.Source, Name: c.Name, Release: c.Release, Version: c.Version,
	}
	if l := locationOf(c); l.isModule() {
		v.Digest = l.module.String()
	}
	return v
}

// timestamp has a fixed width, so that timestamps sort as text.
func timestamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
