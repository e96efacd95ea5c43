package strategy

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/strategies"
)

func newStrategyKeygenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "keygen --out FILE",
		Short: "Generate a key for signing strategies",
		Long: `Generate an Ed25519 key for signing strategies. The private key is written to FILE as PEM-encoded
PKCS #8, readable only by its owner. An existing file is never overwritten.

The command prints the public key. Add it to signing_keys of a [[type]] in node.toml.`,
		Example: "  drover strategy keygen --out release.pem",
	}
	cmd.Args = cobra.NoArgs
	out := cmd.Flags().String("out", "", "`file` to write the private key to")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *out == "" {
			return command.UsageError(errors.New("--out is missing"),
				"say where to write: drover strategy keygen --out release.pem")
		}
		file, public, err := trust.NewKeyFile()
		if err != nil {
			return err
		}
		if err := writeNew(*out, file); err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), struct {
				Key    string `json:"key"`
				Public string `json:"public"`
			}{*out, public.String()})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(),
			"%s  the key: keep it secret, and away from the nodes\nsigning_keys = [%q]\n", *out, public)
		return err
	}
	return cmd
}

// writeNew writes a file that must not be there yet, for its owner alone.
func writeNew(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return command.WithHint(err, "remove it yourself if you no longer need it, or name another file")
	}
	if err != nil {
		return command.WithHint(err, "check that the directory exists and is writable")
	}
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		err = errors.Join(err, os.Remove(path)) // half a key is none
	}
	return err
}

func newStrategySignCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sign FILE --key KEY",
		Short: "Sign a strategy module",
		Long: `Sign a module with a key from "drover strategy keygen" or "openssl genpkey -algorithm ed25519". The
signature is written to FILE.sig, replacing any existing one. Nodes and "drover strategy swap" look
for it there. See docs/strategies/deploying.md for what the signature covers.`,
		Example: "  drover strategy sign mine.wasm --key release.pem",
		Args:    command.Wants("FILE"),
	}
	keyFile := cmd.Flags().String("key", "", "private key `file`")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *keyFile == "" {
			return command.UsageError(errors.New("--key is missing"),
				"name a key, or make one: drover strategy keygen --out release.pem")
		}
		raw, err := os.ReadFile(*keyFile)
		if err != nil {
			return command.WithHint(err, "make a key: drover strategy keygen --out "+*keyFile)
		}
		key, err := trust.ParseKeyFile(raw)
		if err != nil {
			return command.WithHint(fmt.Errorf("%s holds %w", *keyFile, err),
				"make one: drover strategy keygen --out release.pem")
		}
		wasm, err := readModule(args[0])
		if err != nil {
			return err
		}
		d := digest.Of(wasm)
		signature := trust.Sign(key, d)
		path := args[0] + modules.SignatureSuffix
		if old, err := os.ReadFile(path); err == nil {
			if _, err := trust.ParseSignature(old); err != nil { // somebody's file of that name
				return command.WithHint(fmt.Errorf("%s exists and is not a signature", path), "move it out of the way")
			}
		}
		if err = datadir.WriteFile(path, []byte(signature.String()+"\n")); err == nil {
			err = os.Chmod(path, 0o644) // no secret, and the node may run as somebody else
		}
		if err != nil {
			return command.WithHint(err, "check that the directory exists and is writable")
		}
		public, _ := key.Public().(ed25519.PublicKey)
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), struct {
				Digest    string `json:"digest"`
				Signature string `json:"signature"`
				File      string `json:"file"`
				Public    string `json:"public"`
			}{d.String(), signature.String(), path, trust.Key(public).String()})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s  signature of %s by %s\n", path, d, trust.Key(public))
		return err
	}
	return cmd
}

// trustFlags adds --pin and --signing-key, which a type has in node.toml as digest and signing_keys.
func trustFlags(cmd *cobra.Command) func() (trust.Policy, error) {
	pin := cmd.Flags().String("pin", "", "require the module to have this `digest`, like digest in node.toml")
	keys := cmd.Flags().StringArray("signing-key", nil,
		"require FILE.sig to be signed by this public `key`, like signing_keys in node.toml; if repeated, any one"+
			" key is enough")
	return func() (trust.Policy, error) {
		p, err := trust.NewPolicy(*pin, *keys)
		if err != nil {
			return p, command.UsageError(err, "docs/strategies/deploying.md has digests and keys")
		}
		return p, nil
	}
}

// judge adds to a report what a policy says of a module's file.
func judge(p trust.Policy, arg string, wasm []byte, rep *host.Report) error {
	if p.Empty() {
		return nil
	}
	builtin := strings.HasPrefix(arg, builtinPrefix)
	var signatures []trust.Signature
	var err error
	if !builtin {
		if signatures, err = modules.ReadSignature(arg); err != nil {
			return command.WithHint(err, "sign it again: drover strategy sign "+arg+" --key KEY")
		}
	}
	d := sha256.Sum256(wasm)
	if p.Pin != nil {
		if name, ok := strategies.NameOf(*p.Pin); ok && arg == builtinPrefix+name {
			d = *p.Pin // a node runs the pinned build, from its store
		}
	}
	var refused *trust.Refusal
	if errors.As(p.Judge(d, builtin, signatures), &refused) {
		rule := host.Rule("trust-signature")
		if refused.Reason == trust.OtherDigest {
			rule = "trust-pin"
		}
		rep.OK = false
		rep.Findings = append(rep.Findings, host.Finding{Rule: rule, Severity: host.SeverityError,
			Message: refused.Error(), Fix: refused.Hint()})
	}
	return nil
}
