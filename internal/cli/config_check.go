package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/strategy"
	"github.com/droverhq/drover/internal/cluster/secrets"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/sharding"
)

// refusal is what a node would end its start for, beyond keys and values: what a key names is not what it should be.
type refusal struct{ key, text string }

// refusals lists all of them.
type refusals struct{ list []refusal }

func (e *refusals) Error() string {
	var lines []string
	for _, r := range e.list {
		lines = append(lines, r.key+": "+r.text)
	}
	return strings.Join(lines, "\n")
}

// checkNamed says whether a node would take what the configuration names: the files of [tls] and
// [type.service], and the types' strategies.
//
// A strategy named by its digest is the cluster's, and is not looked at. What would keep a node from
// starting on this machine is a warning: the file may be another one's.
func checkNamed(ctx context.Context, c *config.Config) (warnings []string, err error) {
	var refused refusals
	hint := "drover strategy check says more about a module; builtin:leastshard needs no file"
	certificates, err := checkTLS(c)
	if err != nil {
		refused.list = append(refused.list, refusal{"tls", err.Error()})
		hint = "drover tls cert makes the certificate of a node; docs/operations/security.md says how they fit " +
			"together"
	}
	if invalid, ok := errors.AsType[config.Errors](secrets.New(c, slog.New(slog.DiscardHandler)).Open(nil)); ok {
		for _, e := range invalid {
			refused.list = append(refused.list, refusal{e.Key, e.Message})
		}
		hint = "docs/operations/security.md describes the files of tokens and gossip keys"
	}
	if _, err := backup.ParseRecipients(c.BackupRecipients); err != nil {
		refused.list = append(refused.list, refusal{"backup.recipients", err.Error()})
		hint = "docs/operations/backup.md says how to encrypt backups"
	}
	if copied, ok := checkCopy(ctx, c); ok {
		refused.list, hint = append(refused.list, refusal{"cluster", copied.Error()}), copied.Hint()
	}
	warnings, fixed := checkFixedKeys(c)
	if len(fixed) > 0 {
		refused.list = append(refused.list, fixed...)
		hint = "the node of this data_dir would not start again; if it runs with --set or DROVER_ variables, give " +
			"this command the same"
	}
	warnings = slices.Concat(warnings, checkPersistence(c), checkPlace(ctx, c))
	warnings = append(warnings, pki.Warnings(certificates, time.Now())...)
	warnings = append(warnings, checkExposure(c)...)
	httpsWarnings, err := checkHTTPS(c.HTTP)
	if warnings = append(warnings, httpsWarnings...); err != nil {
		refused.list = append(refused.list, refusal{"http.tls", err.Error()})
		hint = "docs/operations/security.md says how to set up HTTPS"
	}
	err = strategy.WithRuntime(ctx, host.Compiler, func(rt *host.Runtime) error {
		for _, t := range c.Types {
			if more := checkService(ctx, rt, c, t); more != nil {
				refused.list = append(refused.list, more...)
				hint = "docs/reference/config.md explains the service keys; drover service check tests a module"
			}
			key := "type." + t.Name + ".strategy"
			refuse := func(text string) { refused.list = append(refused.list, refusal{key, text}) }
			if t.Strategy == "" || strings.HasPrefix(t.Strategy, command.DigestPrefix) {
				continue
			}
			rep, err := strategy.CheckType(ctx, rt, t)
			if err != nil {
				refuse(fmt.Sprintf("%q: %v", t.Strategy, err))
				continue
			}
			if warning := config.CapacityWarning(c, t); warning != "" && rep.IgnoresCapacity &&
				t.Entity != config.EntityWorker {
				warnings = append(warnings, warning)
			}
			for _, f := range rep.Findings {
				text := fmt.Sprintf("%q: %s", t.Strategy, f)
				if f.Fix != "" {
					text += "; fix: " + f.Fix
				}
				if rep.OK {
					warnings = append(warnings, key+": "+text)
				} else {
					refuse(text)
				}
			}
			if rep.OK {
				odd, wrong := checkTerms(ctx, rt, c, t)
				for _, text := range odd {
					warnings = append(warnings, fmt.Sprintf("%s: %q: %s", key, t.Strategy, text))
				}
				for _, text := range wrong {
					refuse(fmt.Sprintf("%q: %s", t.Strategy, text))
					hint = "docs/strategies/deploying.md says what a policy needs of its type"
				}
			}
		}
		return nil
	})
	if err == nil && len(refused.list) > 0 {
		err = command.UsageError(&refused, hint)
	}
	return warnings, err
}

// checkTerms compares a policy with its type. Standbys only warn if this node has stored the type, as it would start.
func checkTerms(ctx context.Context, rt *host.Runtime, c *config.Config, t config.Type) (warnings, refused []string) {
	d, err := strategy.DeclaredByType(ctx, rt, c, t)
	if err != nil {
		return []string{"cannot read the terms of the policy: " + err.Error()}, nil
	}
	if lack := swap.UndeclaredMetrics(t, d); lack != nil {
		refused = append(refused, lack.Detail+"; "+lack.Hint)
	}
	if why := swap.SelectsByNumber(sharding.TypeName(t.Name), t.Worker.Named, d); why != nil {
		refused = append(refused, why.Detail+"; "+why.Hint)
	}
	if len(d.Require) == 0 || !config.HasStandbys(t) {
		return nil, refused
	}
	why := swap.RequireWithStandbys(sharding.TypeName(t.Name))
	kind, err := datadir.KindIn(c.DataDir, sharding.TypeName(t.Name))
	if err == nil && kind != "" {
		return []string{why.Detail + "; " + why.Hint}, refused
	}
	return nil, append(refused, why.Detail+"; "+why.Hint)
}

// checkPersistence warns of the types that are embedded by default, if this node has run without storing them. Its
// cluster may then have them in memory, as v0.9.0 did by default, and would refuse the node.
func checkPersistence(c *config.Config) (warnings []string) {
	for _, t := range c.Types {
		place := config.EmbeddedByDefault(c, t.Name)
		hosts := t.Role == "" || slices.Contains(c.Roles, t.Role)
		unstored := datadir.HasRunWithout(c.DataDir, sharding.NodeID(c.Name), sharding.TypeName(t.Name))
		if place != "" && hosts && unstored {
			warnings = append(warnings, fmt.Sprintf(`%s, which means "embedded", and this node has not stored the `+
				"type so far. If it is a durable type that the cluster already runs, %s", place,
				config.PersistenceSteps(t.Name)))
		}
	}
	return warnings
}

// checkTLS loads the files of [tls] as a node does, and returns the validity of the certificates.
func checkTLS(c *config.Config) ([]pki.Validity, error) {
	if !c.TLS.Enabled() {
		return nil, nil
	}
	own, err := pki.Load(c.TLS.CA, c.TLS.Cert, c.TLS.Key, time.Now())
	if err != nil {
		return nil, err
	}
	return own.Validities(), own.Identity.Certifies(c.Cluster, sharding.NodeID(c.Name), c.Roles)
}
