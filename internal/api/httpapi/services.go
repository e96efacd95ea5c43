package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/sharding"
)

// Deployer shows and changes the code of services. *deploy.Manager implements it.
type Deployer interface {
	Services(ctx context.Context) (spec.ServicesView, error)
	Change(ctx context.Context, c deploy.Change, upload deploy.Upload) (spec.ServiceView, error)
	Differences(ctx context.Context, t sharding.TypeName) (spec.ServiceDifferencesView, error)
	Commands(ctx context.Context, t sharding.TypeName) (spec.ServiceCommandsView, error)
	History(ctx context.Context, t sharding.TypeName) (spec.ServiceHistoryView, error)
}

const (
	maxServiceJSON = 4 << 10
	maxSource      = 255
)

var serviceRoutes = []route{
	{
		method:  http.MethodPut,
		pattern: "/cluster/services/{type}",
		audit:   "service.swap",
		access:  admin,
		summary: "Swap the code of a service once every host that is up has loaded it; on failure, nothing changes",
		query: []param{
			{Name: "shadow", Doc: "1 runs it as a shadow, whose outcomes are only compared", OneOf: []string{"0", "1"}},
			{Name: "source", Doc: "label for a module, such as its file name"},
			spec.OneWayParam, spec.ForceParam, spec.UnreadableParam,
		},
		headers: []param{{Name: spec.SignatureHeader, Doc: "base64 Ed25519 signature, if the body is the module"}},
		body: []media{
			{"application/wasm", nil, "the module, up to 16 MiB"},
			{"application/json", spec.ServiceBody{}, "exactly one of the fields"},
		},
		status:   200,
		reply:    spec.ServiceView{},
		problems: spec.Deploying(problem.TooLarge),
		ownTime:  true,
		handle:   (*Server).swapService,
	},
}

// registerServices serves the operations that share the Deployer with the upload.
func (s *Server) registerServices() {
	change := func(ctx context.Context, c deploy.Change) (spec.ServiceView, error) {
		return s.node.Deployer().Change(ctx, c, deploy.Upload{})
	}
	Handle(s, spec.Services, func(ctx context.Context, _ spec.None) (spec.ServicesView, error) {
		v, err := s.node.Deployer().Services(ctx)
		v.Services = slices.DeleteFunc(v.Services, func(service spec.ServiceView) bool {
			return len(service.Nodes) == 0 && !slices.Contains(s.Types(), service.Type) // it was dropped
		})
		return v, err
	})
	Handle(s, spec.ServiceDifferences, func(
		ctx context.Context, r spec.TypeRequest,
	) (spec.ServiceDifferencesView, error) {
		return s.node.Deployer().Differences(ctx, r.Type)
	})
	Handle(s, spec.ServiceCommands, func(ctx context.Context, r spec.TypeRequest) (spec.ServiceCommandsView, error) {
		return s.node.Deployer().Commands(ctx, r.Type)
	})
	Handle(s, spec.ServiceHistory, func(ctx context.Context, r spec.TypeRequest) (spec.ServiceHistoryView, error) {
		return s.node.Deployer().History(ctx, r.Type)
	})
	Handle(s, spec.PromoteService, func(ctx context.Context, r spec.PromoteServiceRequest) (spec.ServiceView, error) {
		return change(ctx, deploy.Change{
			Type: r.Type, Op: deploy.Promote, OneWay: r.OneWay, Force: r.Force, Revision: r.Revision,
			AllowUnreadable: r.AllowUnreadable,
		})
	})
	Handle(s, spec.RollbackService, func(ctx context.Context, r spec.RollbackServiceRequest) (spec.ServiceView, error) {
		return change(ctx, deploy.Change{
			Type: r.Type, Op: deploy.Rollback, Force: r.Force, Revision: r.Revision, AllowUnreadable: r.AllowUnreadable,
		})
	})
	Handle(s, spec.EndServiceShadow, func(
		ctx context.Context, r spec.EndServiceShadowRequest,
	) (spec.ServiceView, error) {
		return change(ctx, deploy.Change{Type: r.Type, Op: deploy.EndShadow, Revision: r.Revision})
	})
}

func (s *Server) swapService(c *call) error {
	t, err := s.Types().One(sharding.TypeName(c.params[0]))
	if err != nil {
		return err
	}
	change := deploy.Change{Type: t, Op: deploy.Swap}
	if c.query.Get("shadow") == "1" {
		change.Op = deploy.Shadow
	}
	source := c.query.Get("source")
	if len(source) > maxSource || !utf8.ValidString(source) {
		return &problem.Error{Kind: problem.BadRequest, Detail: "parameter source must be up to 255 bytes of UTF-8"}
	}
	var signed SwapRequest
	if err := signed.takeSignature(c.r.Header.Get(spec.SignatureHeader)); err != nil {
		return err
	}
	body, err := c.read(modules.MaxSize, "a module")
	if err != nil {
		return err
	}
	var upload deploy.Upload
	if bytes.HasPrefix(body, wasmMagic) { // whatever the content type says
		upload = deploy.Upload{Module: body, Signatures: signed.Signatures}
	} else if err := readServiceBody(body, &change); err != nil {
		return err
	}
	if upload.Module != nil || change.Code.Module != (digest.Digest{}) {
		change.Code.Source = source
	}
	change.OneWay, change.Force = c.query.Get(spec.OneWayParam.Name) == "1", c.query.Get(spec.ForceParam.Name) == "1"
	change.AllowUnreadable = c.query.Get(spec.UnreadableParam.Name) == "1"
	ctx, cancel := context.WithTimeout(c.r.Context(), spec.SwapTimeout)
	defer cancel()
	v, err := s.node.Deployer().Change(ctx, change, upload)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, v)
}

func readServiceBody(raw []byte, change *deploy.Change) error {
	bad := func(detail string) error {
		return &problem.Error{Kind: problem.BadRequest, Detail: detail,
			Hint: `send a module, {"url":"http://…"}, {"digest":"sha256:…"} or {"file":true}`}
	}
	if len(raw) > maxServiceJSON || !bytes.HasPrefix(bytes.TrimSpace(raw), []byte("{")) {
		return bad("the body is neither a WebAssembly module nor a JSON object of up to 4 KiB")
	}
	raw, err := readJSON(raw)
	if err != nil {
		return err
	}
	b, err := jsonvalue.Decode[spec.ServiceBody](raw)
	switch {
	case err != nil:
		return bad(strings.TrimPrefix(err.Error(), "json: "))
	case b == spec.ServiceBody{File: true}:
	case b.URL != "" && b == spec.ServiceBody{URL: b.URL}:
		change.Code.URL = b.URL
	case b.Digest != "" && b == spec.ServiceBody{Digest: b.Digest}:
		if change.Code.Module, err = digest.Parse(b.Digest); err != nil {
			return bad("digest: " + err.Error())
		}
		if change.Code.Module == (digest.Digest{}) {
			return &problem.Error{Kind: problem.UnknownModule, Detail: "no module has the digest " + b.Digest}
		}
	default:
		return bad("want exactly one of url, digest and file")
	}
	return nil
}
