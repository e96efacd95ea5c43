package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/droverhq/drover/host/internal/wasmbin"
	"github.com/droverhq/drover/internal/base/digest"

	"github.com/droverhq/drover/pluginapi"
)

// ABI is the version of the contract that the host speaks.
const ABI = 1

// Digest is the SHA-256 of a module's bytes. It reads and writes itself as text: "sha256:" and 64 hexadecimal digits.
type Digest = digest.Digest

// DigestOf returns the digest of a module.
func DigestOf(wasm []byte) Digest { return digest.Of(wasm) }

// ParseDigest reads "sha256:" and 64 hexadecimal digits.
func ParseDigest(s string) (Digest, error) { return digest.Parse(s) }

// Module is an admitted and compiled module, not yet configured. Modules of the
// same bytes share their code, whatever their fuel and time.
type Module struct {
	rt     *Runtime
	limits Limits
	close  sync.Once
	search *Module // that a policy carries, or nil
	*code
}

// Compile admits, rewrites and compiles a module under limits; a module's own
// limits on memory are lowered to them. What is being compiled already, or was,
// is not compiled again; wasm must not be changed meanwhile. The error is a
// *RefusedError if the module is at fault.
func (r *Runtime) Compile(ctx context.Context, wasm []byte, l Limits) (*Module, error) {
	searches := wasmbin.CustomSections(wasm, searchSection)
	if len(searches) > 0 {
		return r.compileLinked(ctx, wasm, searches, l)
	}
	return r.compileAs(ctx, wasm, l, strategyABI)
}

func (r *Runtime) compileAs(ctx context.Context, wasm []byte, l Limits, as *abi) (*Module, error) {
	fuel := l.Fuel
	l = l.WithDefaults()
	if err := l.Validate(); err != nil {
		return nil, fmt.Errorf("limits: %w", err)
	}
	c, err := r.acquire(ctx, wasm, l, as)
	if err != nil {
		return nil, err
	}
	if as != serviceABI {
		l.Fuel = fuel // the default depends on each call's input
	}
	return &Module{rt: r, limits: l, code: c}, nil
}

// Digest returns the digest of the module as it was handed in.
func (m *Module) Digest() Digest { return m.key.digest }

// Warnings returns the findings that did not refuse the module.
func (m *Module) Warnings() []Finding { return m.findings }

// Close releases the module; its code goes with the last one that shares it.
// Strategies made from it must be closed before.
func (m *Module) Close(ctx context.Context) (err error) {
	m.close.Do(func() { err = m.rt.release(ctx, m.code) })
	if m.search != nil { // last, so that its code is the last to be dropped
		err = errors.Join(err, m.search.Close(ctx))
	}
	return err
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// Report is what a check of a module found.
type Report struct {
	OK       bool      `json:"ok"`
	Digest   Digest    `json:"digest"`
	ABI      int       `json:"abi"`
	Findings []Finding `json:"findings"`
	// IgnoresCapacity is what an admitted module says of itself.
	IgnoresCapacity bool `json:"-"`
}

// Check runs all of admission on a module, initialisation with the given
// configuration and the warm-up included. Its error is the host's own trouble;
// what is wrong with the module is in the report.
func (r *Runtime) Check(ctx context.Context, wasm []byte, l Limits, config []byte) (Report, error) {
	rep := Report{Digest: DigestOf(wasm), ABI: ABI, Findings: []Finding{}}
	s, err := r.Load(ctx, wasm, l, config)
	var re *RefusedError
	switch {
	case errors.As(err, &re):
		rep.Findings = re.Findings
		return rep, nil
	case err != nil:
		return rep, err
	}
	rep.OK = true
	d, odd := s.Inspect(ctx)
	rep.IgnoresCapacity = d.IgnoresCapacity
	rep.Findings = append(rep.Findings, odd...)
	return rep, s.Close(ctx)
}

// UnknownKeys finds the keys of a configuration that a strategy does not
// describe. Strategies pass over them, so that a type's configuration outlives a
// change of its strategy; most are misspelt.
func UnknownKeys(d pluginapi.Description, config pluginapi.Config) []Finding {
	keys, err := config.Keys()
	if err != nil {
		return []Finding{finding(RuleConfigKey, "%v", err)}
	}
	if d.Name == "unnamed" && len(d.Config) == 0 { // what an SDK says for a strategy that does not describe itself
		return nil
	}
	var known []string
	for _, k := range d.Config {
		known = append(known, k.Key)
	}
	there := "it accepts no settings"
	if len(known) > 0 {
		there = "it accepts " + strings.Join(known, ", ")
	}
	var out []Finding
	for _, k := range keys {
		if !slices.Contains(known, k) {
			out = append(out, finding(RuleConfigKey, "%s ignores the setting %q; %s", d.Name, k, there))
		}
	}
	return out
}
