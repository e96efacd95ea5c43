package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/remote"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/sharding"
)

// Code is a connection pool or a compiled module. Calls under way outlast Close.
type Code interface {
	contract.Code
	io.Closer
}

// loaded is code that is ready for calls.
type loaded struct {
	code Code
	desc *contract.Description // of a module; nil for a URL, whose code may change
	used time.Time
}

// retention is how long unused code stays loaded: between the steps of a change, and for a quick rollback.
const retention = probation + 10*time.Second

// loadFile loads the code that node.toml names, unless that is a digest, which may have to be fetched.
func (h *Host) loadFile(ctx context.Context) (err error) {
	service := h.file.Service
	key := "type." + h.file.Name + ".service.secret_file"
	if h.secrets, err = remote.SecretFile(h.m.Reloader, key, service.SecretFile); err != nil {
		return err
	}
	if h.file.URL != "" {
		if h.effects, err = h.dial(h.file.URL, service.Effects); err != nil {
			return err
		}
	}
	path, isPath := config.ModulePath(service)
	switch {
	case service.Module == "":
		h.fileCode.URL = h.file.URL
	case !isPath:
		h.fileCode.Module, err = digest.Parse(service.Module)
		return err
	default:
		upload, source, err := ReadModule(path)
		if err != nil {
			return err
		}
		h.fileCode.Source = source
		if h.fileCode.Module, err = h.m.Modules.KeepServiceModule(ctx, h.name, upload.Module,
			upload.Signatures); err != nil {
			return err
		}
	}
	_, err = h.load(ctx, h.fileCode, sharding.Member{})
	return err
}

// ReadModule reads a module file and the signature beside it. source is the file's name.
func ReadModule(path string) (u Upload, source string, err error) {
	f, err := modules.OpenFile(path)
	if err != nil {
		return u, "", err
	}
	defer func() { _ = f.Close() }() // nothing was written
	info, err := f.Stat()
	if err != nil {
		return u, "", err
	}
	if u.Module, err = io.ReadAll(io.LimitReader(f, modules.MaxSize+1)); err != nil {
		return u, "", err
	}
	if len(u.Module) == 0 || len(u.Module) > modules.MaxSize {
		return u, "", fmt.Errorf("%s has %d bytes: want a module of up to %d MiB", path, info.Size(),
			modules.MaxSize>>20)
	}
	u.Signatures, err = modules.ReadSignature(path)
	return u, clip(info.Name()), err
}

// resolve replaces the reference to node.toml with the code that it names.
func (h *Host) resolve(c protocol.ServiceCode) protocol.ServiceCode {
	if locationOf(c) == (location{}) {
		return h.fileCode
	}
	return c
}

// load checks code against this node's file and makes it ready. It does not call a URL.
func (h *Host) load(ctx context.Context, c protocol.ServiceCode, from sharding.Member) (*loaded, error) {
	at := locationOf(h.resolve(c))
	if l := h.cached(at); l != nil {
		return l, nil
	}
	l := &loaded{}
	if at.isModule() {
		wasm, err := h.m.Modules.ServiceModule(ctx, h.name, at.module, from)
		if err != nil {
			return nil, err
		}
		if l.code, err = h.openModule(ctx, wasm); err != nil {
			return nil, refused("", err)
		}
		if l.desc, err = h.describe(ctx, l.code); err != nil {
			return nil, refused("", errors.Join(fmt.Errorf("the module has no description: %w", err), l.code.Close()))
		}
	} else {
		err := checkOrigin(at.url, h.file)
		if err == nil {
			l.code, err = h.dial(at.url, h.file.Service.Calls+h.file.Service.Effects)
		}
		if err != nil {
			return nil, refused("name a URL that url or service.allow in node.toml permits on every host; a change "+
				"of these keys needs a restart", err)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if other := h.codes[at]; other != nil { // loaded meanwhile
		return other, l.code.Close()
	}
	l.used, h.codes[at] = time.Now(), l
	return l, nil
}

func (h *Host) cached(at location) *loaded {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.codes[at]
	if l != nil {
		l.used = time.Now()
	}
	return l
}

// evict closes the code that has not been in use for a while.
func (h *Host) evict() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for at, l := range h.codes {
		if l == h.active || h.shadow != nil && h.shadow.code == l.code {
			l.used = time.Now()
		} else if time.Since(l.used) > retention+h.file.Service.Timeout {
			delete(h.codes, at)
			h.release(l.code)
		}
	}
}

func (h *Host) release(code Code) {
	if err := code.Close(); err != nil {
		h.log.Warn("cannot release the code of a service", "error", err)
	}
}

func (h *Host) dial(address string, conns int) (Code, error) {
	s := h.file.Service
	c, err := remote.New(remote.Config{
		URL: address, Secrets: h.secrets, CA: s.CA, Insecure: s.Insecure, Conns: conns, Network: h.m.Network,
		Now: h.m.Now,
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

func (h *Host) describe(ctx context.Context, code contract.Code) (*contract.Description, error) {
	ctx, cancel := context.WithTimeout(ctx, h.file.Service.Timeout)
	defer cancel()
	body, err := code.Call(ctx, contract.AppendDescribe(nil, string(h.name)))
	if err != nil {
		return nil, err
	}
	return contract.DecodeDescription(body)
}

// checkOrigin keeps the holder of the admin token from sending states and signatures to an address of their choice.
func checkOrigin(address string, t config.Type) error {
	origin := originOf(address)
	if origin == "" {
		return errors.New(`the URL is invalid: want one such as "http://127.0.0.1:9000/", without user or password`)
	}
	matches := func(allowed string) bool { return originOf(allowed) == origin }
	if !matches(t.URL) && !slices.ContainsFunc(t.Service.Allow, matches) {
		return fmt.Errorf("%s is neither the origin of url nor in service.allow", origin)
	}
	return nil
}

// originOf returns scheme://host:port, or "" if the address is not an HTTP URL.
func originOf(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.User != nil || u.Hostname() == "" {
		return ""
	}
	port, ok := map[string]string{"http": "80", "https": "443"}[u.Scheme]
	if !ok {
		return ""
	}
	return u.Scheme + "://" + net.JoinHostPort(strings.ToLower(u.Hostname()), cmp.Or(u.Port(), port))
}

func refused(hint string, err error) error {
	return &problem.Error{Kind: problem.RefusedCode, Detail: strings.ToValidUTF8(err.Error(), ""), Hint: hint}
}
