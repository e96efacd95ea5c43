package httpapi

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
	"github.com/droverhq/drover/sharding"
)

// maxModule bounds a module, maxConfig its configuration, which is kept in the replicated log and goes
// into every question: no more than a node.toml may have. JSON may carry both, the module as base64.
const (
	maxModule   = 8 << 20
	maxConfig   = 1 << 20
	maxSwapJSON = maxModule/3*4 + maxConfig + 1<<10
)

var wasmMagic = []byte("\x00asm")

// takeSignature reads a signature; an empty text is none.
func (r *SwapRequest) takeSignature(text string) error {
	if text == "" {
		return nil
	}
	one, err := trust.ParseSignature([]byte(text))
	if err != nil {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "signature: " + err.Error(),
			Hint:   "drover strategy sign FILE --key KEY writes one to FILE.sig",
		}
	}
	r.Signatures = append(r.Signatures, one)
	return nil
}

func (s *Server) swap(c *call) error {
	t, err := s.Types().One(sharding.TypeName(c.params[0]))
	if err != nil {
		return err
	}
	r := SwapRequest{Type: t, Source: c.query.Get("source"), Shadow: c.query.Get("shadow") == "1"}
	r.Force = c.query.Get("force") == "1"
	if len(r.Source) > 255 {
		return &problem.Error{Kind: problem.BadRequest, Detail: "parameter source is longer than 255 bytes"}
	}
	if err := r.takeSignature(c.r.Header.Get(spec.SignatureHeader)); err != nil {
		return err
	}
	contentType, _, _ := mime.ParseMediaType(c.r.Header.Get("Content-Type"))
	limit, key := int64(maxSwapJSON), "a strategy"
	if contentType == "application/wasm" {
		limit, key = maxModule, "a module"
	}
	if err := c.checkLength(limit, key); err != nil {
		return err
	}
	// A module is told by its first bytes where the content type does not: curl
	// --data-binary says that everything is a form.
	body := bufio.NewReader(c.r.Body)
	head, err := body.Peek(len(wasmMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return errBodyCut
	}
	c.r.Body = io.NopCloser(body)
	if contentType == "application/wasm" || bytes.Equal(head, wasmMagic) {
		if r.Module, err = c.read(maxModule, "a module"); err == nil && len(r.Module) == 0 {
			err = &problem.Error{
				Kind:   problem.BadRequest,
				Detail: "the body is empty",
				Hint:   "send the module: --data-binary @strategy.wasm",
			}
		}
	} else {
		err = s.readSwapBody(c, &r)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), spec.SwapTimeout)
	defer cancel()
	v, err := s.node.Swap(ctx, r)
	if err != nil {
		return err
	}
	fillLists(reflect.ValueOf(&v))
	return c.json(http.StatusOK, v)
}

func (s *Server) readSwapBody(c *call, r *SwapRequest) error {
	raw, err := c.read(maxSwapJSON, "a strategy")
	if err != nil {
		return err
	}
	if raw, err = readJSON(raw); err != nil {
		return err
	}
	b, err := jsonvalue.Decode[spec.SwapBody](raw)
	if err != nil {
		if _, ok := errors.AsType[base64.CorruptInputError](err); ok {
			return &problem.Error{Kind: problem.BadRequest, Detail: "module is not base64"}
		}
		detail := strings.TrimPrefix(err.Error(), "json: ")
		if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // its text names Go types
			detail = fmt.Sprintf("%s does not fit: it holds a %s", cmp.Or(e.Field, "the body"), e.Value)
		}
		return &problem.Error{Kind: problem.BadRequest, Detail: detail,
			Hint: `want {"digest":"sha256:…","config":{…},"limits":{"fuel","budget","memory","max_failures","moves_per_pass"}}`}
	}
	switch {
	case b.Digest != "" && len(b.Module) > 0:
		return &problem.Error{Kind: problem.BadRequest, Detail: "both digest and module are given",
			Hint: "send one of them"}
	case b.Digest == "" && len(b.Module) == 0 && b.Config == nil && b.Limits == nil && b.Signature == "":
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "there is nothing to change",
			Hint:   "send digest, module, config or limits",
		}
	case len(b.Module) > maxModule:
		return &problem.Error{
			Kind:   problem.TooLarge,
			Detail: fmt.Sprintf("the module has %d bytes, the limit is %d", len(b.Module), maxModule),
		}
	}
	if err := r.takeSignature(b.Signature); err != nil {
		return err
	}
	r.Module = b.Module
	if b.Digest != "" {
		d, err := digest.Parse(b.Digest)
		if err != nil {
			return &problem.Error{Kind: problem.BadRequest, Detail: "digest: " + err.Error()}
		}
		r.Digest = &d
	}
	if config := bytes.TrimSpace(b.Config); len(config) > 0 && !bytes.Equal(config, []byte("null")) {
		if config[0] != '{' {
			return &problem.Error{
				Kind:   problem.BadRequest,
				Detail: "config is not a JSON object",
				Hint:   `want {"key":value}, as in [type.config] of node.toml`,
			}
		}
		if len(config) > maxConfig {
			return &problem.Error{
				Kind:   problem.TooLarge,
				Detail: fmt.Sprintf("config has %d bytes, the limit is %d", len(config), maxConfig),
			}
		}
		r.Config = config
	}
	r.Limits, err = parseLimits(b.Limits)
	return err
}

func parseLimits(l *spec.SwapLimits) (*Limits, error) {
	if l == nil {
		return nil, nil
	}
	out := &Limits{Fuel: l.Fuel, MaxFailures: l.MaxFailures, MovesPerPass: l.MovesPerPass}
	wrong := func(key string, value any, want string) error {
		return &problem.Error{Kind: problem.BadRequest, Detail: fmt.Sprintf("limits.%s is %v: want %s", key, value,
			want)}
	}
	if f := l.Fuel; f != nil && *f != 0 && (*f < 10_000 || *f > 1_000_000_000_000) {
		return nil, wrong("fuel", *f, "10 000 to 1 000 000 000 000 units, or 0 for the default")
	}
	if l.Budget != nil {
		d, err := time.ParseDuration(*l.Budget)
		if err != nil || d < time.Millisecond || d > time.Minute {
			return nil, wrong("budget", quote(*l.Budget), "1ms to 1m")
		}
		ms := d.Milliseconds()
		out.BudgetMillis = &ms
	}
	if l.Memory != nil {
		b, err := config.ParseBytes(*l.Memory)
		if err != nil || b < 64*config.KiB || b > 64*config.MiB || b%(64*config.KiB) != 0 {
			return nil, wrong("memory", quote(*l.Memory), "64KiB to 64MiB, a multiple of 64KiB")
		}
		n := uint64(b)
		out.Memory = &n
	}
	if n := l.MaxFailures; n != nil && (*n < 1 || *n > 1000) {
		return nil, wrong("max_failures", *n, "1 to 1000")
	}
	if n := l.MovesPerPass; n != nil && *n > 1_000_000 {
		return nil, wrong("moves_per_pass", *n, "0 to 1 000 000")
	}
	return out, nil
}
