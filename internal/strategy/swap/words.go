package swap

import (
	"errors"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
)

// reasonOf gives an error's own words, and a refusal's findings.
func reasonOf(err error) string {
	p, ok := errors.AsType[*problem.Error](err)
	if !ok {
		return err.Error()
	}
	text := p.Detail
	for _, f := range p.Findings {
		text += "; " + f.Rule + ": " + f.Message
		if f.Fix != "" {
			text += " (fix: " + f.Fix + ")"
		}
	}
	return text
}

// hintOf gives the next step that an error names; empty: it names none.
func hintOf(err error) string {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return p.Hint
	}
	return ""
}

// withHint returns the reason of an error with its next step. Findings have their own.
func withHint(err error) string {
	if p, ok := errors.AsType[*problem.Error](err); ok && p.Hint != "" && len(p.Findings) == 0 {
		return p.Detail + "; " + p.Hint
	}
	return reasonOf(err)
}

// kindOf returns the kind of a problem, or "" for any other error.
func kindOf(err error) problem.Kind {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return p.Kind
	}
	return ""
}

// bounded makes a text, which a module may have written, short and valid UTF-8.
func bounded(text string) string {
	const most = 600
	if len(text) > most {
		text = text[:most] + "…"
	}
	return strings.ToValidUTF8(text, "")
}
