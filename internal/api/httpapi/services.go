package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/jsonvalue"
)

// Deployer shows and changes the code of services. *deploy.Manager implements it.
type Deployer interface {
	Services(ctx context.Context) (deploy.ServicesView, error)
	Change(ctx context.Context, c deploy.Change, upload deploy.Upload) (deploy.ServiceView, error)
	Differences(ctx context.Context, t sharding.TypeName) (deploy.ServiceDifferencesView, error)
}

// ServiceBody is the JSON body of PUT /cluster/services/{type}. Exactly one field is set.
type ServiceBody struct {
	URL    string `json:"url,omitempty"`
	Digest string `json:"digest,omitempty"` // sha256:… of a module that the cluster has
	File   bool   `json:"file,omitempty"`   // each node runs the code in its node.toml
}

const (
	maxServiceJSON = 4 << 10
	maxSource      = 255
)

var (
	oneWayParam = param{name: "one_way", doc: "1 allows a higher state version", oneOf: []string{"0", "1"}}
	forceParam  = param{name: "force", doc: "1 allows a lower state version or another name", oneOf: []string{"0", "1"}}
	deploying   = []problem.Kind{
		problem.UnknownType, problem.UnknownModule, problem.RefusedCode, problem.Conflict, problem.Unavailable,
		problem.UnknownOutcome,
	}
)

var serviceRoutes = []route{
	{
		method:   http.MethodGet,
		pattern:  "/cluster/services",
		access:   read,
		summary:  "List the services with their active, previous and shadow code",
		status:   200,
		reply:    deploy.ServicesView{},
		problems: []problem.Kind{problem.Unavailable},
		handle:   (*Server).services,
	},
	{
		method:  http.MethodPut,
		pattern: "/cluster/services/{type}",
		access:  admin,
		summary: "Swap the code of a service once every host that is up has loaded it; on failure, nothing changes",
		query: []param{
			{name: "shadow", doc: "1 runs it as a shadow, whose outcomes are only compared", oneOf: []string{"0", "1"}},
			{name: "source", doc: "label for a module, such as its file name"},
			oneWayParam, forceParam,
		},
		headers: []param{{name: SignatureHeader, doc: "base64 Ed25519 signature, if the body is the module"}},
		body: []media{
			{"application/wasm", nil, "the module, up to 16 MiB"},
			{"application/json", ServiceBody{}, "exactly one of the fields"},
		},
		status:   200,
		reply:    deploy.ServiceView{},
		problems: append([]problem.Kind{problem.TooLarge}, deploying...),
		ownTime:  true,
		handle:   (*Server).swapService,
	},
	{
		method:   http.MethodPost,
		pattern:  "/cluster/services/{type}/promote",
		access:   admin,
		summary:  "Activate the shadow of a service",
		query:    []param{oneWayParam, forceParam},
		status:   200,
		reply:    deploy.ServiceView{},
		problems: deploying,
		ownTime:  true,
		handle:   serviceOp(deploy.Promote),
	},
	{
		method:   http.MethodPost,
		pattern:  "/cluster/services/{type}/rollback",
		access:   admin,
		summary:  "Roll a service back to its previous code",
		query:    []param{forceParam},
		status:   200,
		reply:    deploy.ServiceView{},
		problems: deploying,
		ownTime:  true,
		handle:   serviceOp(deploy.Rollback),
	},
	{
		method:   http.MethodDelete,
		pattern:  "/cluster/services/{type}/shadow",
		access:   admin,
		summary:  "Remove the shadow of a service",
		status:   200,
		reply:    deploy.ServiceView{},
		problems: []problem.Kind{problem.UnknownType, problem.Conflict, problem.Unavailable, problem.UnknownOutcome},
		ownTime:  true,
		handle:   serviceOp(deploy.EndShadow),
	},
	{
		method:   http.MethodGet,
		pattern:  "/cluster/services/{type}/differences",
		access:   admin,
		summary:  "List the latest turns on which the shadow differed, with parts of their messages and states",
		status:   200,
		reply:    deploy.ServiceDifferencesView{},
		problems: []problem.Kind{problem.UnknownType},
		handle:   (*Server).serviceDifferences,
	},
}

func (s *Server) services(c *call) error {
	v, err := s.node.Deployer().Services(c.r.Context())
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, v)
}

func (s *Server) serviceDifferences(c *call) error {
	t, err := s.oneType(sharding.TypeName(c.params[0]))
	if err != nil {
		return err
	}
	v, err := s.node.Deployer().Differences(c.r.Context(), t)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, v)
}

func serviceOp(op deploy.Op) func(*Server, *call) error {
	return func(s *Server, c *call) error {
		t, err := s.oneType(sharding.TypeName(c.params[0]))
		if err != nil {
			return err
		}
		return s.changeService(c, deploy.Change{Type: t, Op: op}, deploy.Upload{})
	}
}

func (s *Server) changeService(c *call, change deploy.Change, upload deploy.Upload) error {
	change.OneWay, change.Force = c.query.Get(oneWayParam.name) == "1", c.query.Get(forceParam.name) == "1"
	ctx, cancel := context.WithTimeout(c.r.Context(), SwapTimeout)
	defer cancel()
	v, err := s.node.Deployer().Change(ctx, change, upload)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, v)
}

func (s *Server) swapService(c *call) error {
	t, err := s.oneType(sharding.TypeName(c.params[0]))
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
	if err := signed.takeSignature(c.r.Header.Get(SignatureHeader)); err != nil {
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
	return s.changeService(c, change, upload)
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
	b, err := jsonvalue.Decode[ServiceBody](raw)
	switch {
	case err != nil:
		return bad(strings.TrimPrefix(err.Error(), "json: "))
	case b == ServiceBody{File: true}:
	case b.URL != "" && b == ServiceBody{URL: b.URL}:
		change.Code.URL = b.URL
	case b.Digest != "" && b == ServiceBody{Digest: b.Digest}:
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
