package contract

import (
	"context"
	"net/url"
	"strings"
	"unicode/utf8"
)

// ReleaseHeader is the header in which a service names the release that has run a call's turns, percent-encoded. It is
// not in the body, because older nodes reject unknown keys there.
const ReleaseHeader = "Drover-Release"

// ReasonHeader is the header in which a service says why no handler has run: the name of a reason.Code.
const ReasonHeader = "Drover-Reason"

// ReleaseIn decodes the value of ReleaseHeader. It returns "", which means unknown, for an invalid one.
func ReleaseIn(header string) string {
	release, err := url.PathUnescape(header)
	if err != nil || len(release) > MaxName || !utf8.ValidString(release) {
		return ""
	}
	return release
}

// ShortDigest returns the release of a module, given its digest. It returns any other text as it is.
func ShortDigest(text string) string {
	const prefix, digits = "sha256:", 12
	if hex, ok := strings.CutPrefix(strings.TrimSuffix(text, "…"), prefix); ok && len(hex) >= digits {
		return prefix + hex[:digits]
	}
	return text
}

// ReleaseNamer is Code that may answer each call with another release.
type ReleaseNamer interface {
	// CallRelease is Call, and also returns the release that has answered, or "".
	CallRelease(ctx context.Context, request []byte) (answer []byte, release string, err error)
}
