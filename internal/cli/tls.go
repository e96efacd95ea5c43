package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/sharding"
)

func newTLSCommand() *cobra.Command {
	cmd := command.NewGroup("tls", "Create certificates for mutual TLS between nodes, and for HTTPS",
		newTLSAuthorityCommand(),
		newTLSCertCommand(),
		newTLSCopyCommand(),
	)
	cmd.Long = cmd.Short + `.

When node.toml has a [tls] section, nodes authenticate each other with certificates issued by one
certificate authority (CA). A certificate contains the cluster label, the node name and the node's
roles. A node can take only the roles in its certificate.

  drover tls ca --out certs
  drover tls cert --ca certs --name a --roles coordinator,compute --hosts 10.0.0.1
  drover tls cert --ca certs --name a --http a.example.org,10.0.0.1

The CA key (ca-key.pem) is needed only to issue certificates. Do not copy it to the nodes.`
	return cmd
}

func newTLSAuthorityCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ca --out DIR",
		Short: "Create a certificate authority for a cluster",
		Long: `Create a certificate authority (CA) for a cluster. The command writes ca.pem, which every node
needs, and ca-key.pem, which signs node certificates. The CA uses ECDSA P-256 and is valid for ten
years. Existing files are never overwritten.`,
	}
	out := cmd.Flags().String("out", "", "output `directory`; created if necessary")
	cluster := cmd.Flags().String("cluster", "drover", "cluster label, used in the name of the CA")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *out == "" {
			return command.UsageError(errors.New("--out is missing"), "say where to write: drover tls ca --out certs")
		}
		files, err := pki.CreateAuthority(*out, *cluster, time.Now())
		if err != nil {
			return tlsError(err)
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), files)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s  the authority, for every node ([tls] ca)\n%s  its key: keep it "+
			"secret, and away from the nodes\n", files.Cert, files.Key)
		return err
	}
	return cmd
}

func newTLSCertCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cert --ca DIR --name NODE",
		Short: "Issue a certificate for a node or its HTTPS API",
		Long: `Issue a node certificate signed by the CA from "drover tls ca". The command writes NODE.pem and
NODE-key.pem. The certificate uses ECDSA P-256 and is valid for one year, or until the CA expires
if that is sooner. Existing files are never overwritten.

The cluster label, name and roles must match the node's configuration. A node whose certificate
lacks the "coordinator" role cannot be a voter or the leader.

With --http, the command instead issues a server certificate for the HTTPS API, and writes
NODE-http.pem and NODE-http-key.pem (http.pem and http-key.pem without --name). List every name and
address that clients use. This certificate cannot be used as a node's identity.`,
	}
	flags := cmd.Flags()
	ca := flags.String("ca", "", "`directory` that contains the CA")
	name := flags.String("name", "", "`node` name, as in node.toml")
	out := flags.String("out", "", "output `directory` (default: the CA directory)")
	cluster := flags.String("cluster", "drover", "cluster label, as in node.toml")
	roles := flags.StringSlice("roles", []string{"coordinator", "compute"},
		"comma-separated `roles` that the node may take")
	hosts := flags.StringSlice("hosts", nil,
		"comma-separated `list` of DNS names and IP addresses, for other tools; nodes verify only the node name")
	httpHosts := flags.StringSlice("http", nil,
		"issue a certificate for the HTTPS API at this comma-separated `list` of DNS names and IP addresses")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		forHTTP := flags.Changed("http")
		switch {
		case forHTTP && *ca == "":
			return command.UsageError(errors.New("--ca is missing"),
				"for example: drover tls cert --ca certs --http a.example.org")
		case forHTTP && slices.ContainsFunc([]string{"cluster", "roles", "hosts"}, flags.Changed):
			return command.UsageError(errors.New("--http cannot be combined with --cluster, --roles or --hosts"),
				"issue the node certificate and the HTTPS certificate with separate commands")
		case !forHTTP && (*ca == "" || *name == ""):
			return command.UsageError(errors.New("--ca and --name are needed"),
				"for example: drover tls cert --ca certs --name a")
		}
		dir := cmp.Or(*out, *ca)
		var files pki.Files
		var settings string
		if forHTTP {
			files, err = pki.CreateHTTP(*ca, dir, *name, *httpHosts, time.Now())
			settings = fmt.Sprintf("[http]\ntls.cert = %q\ntls.key = %q\n", files.Cert, files.Key)
		} else {
			id := pki.Identity{Cluster: *cluster, Node: sharding.NodeID(*name), Roles: *roles}
			files, err = pki.CreateNode(*ca, dir, id, *hosts, time.Now())
			settings = fmt.Sprintf("[tls]\nca = %q\ncert = %q\nkey = %q\n",
				filepath.Join(*ca, pki.AuthorityCert), files.Cert, files.Key)
		}
		if err != nil {
			return tlsError(err)
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), files)
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), settings, expiryComment(files))
		return err
	}
	return cmd
}

// expiryComment is a TOML comment, so that the output can be appended to node.toml.
func expiryComment(files pki.Files) string {
	text := "# The certificate expires at " + pki.FormatTime(files.Expires) + ".\n"
	if files.LimitedByCA {
		text += "# That is less than a year, because the CA expires then. Rotate the CA before that date.\n"
	}
	return text
}

// tlsError adds the next step. What the file system refuses is a failure, anything else a mistake in the flags.
func tlsError(err error) error {
	switch {
	case errors.Is(err, fs.ErrExist):
		return command.WithHint(err, "it may be in use: remove it yourself, or write elsewhere with --out")
	case errors.Is(err, syscall.ENOTDIR):
		return command.UsageError(err, "--ca and --out take a directory, not a file")
	case errors.Is(err, fs.ErrNotExist):
		return command.WithHint(err, "create a CA first: drover tls ca --out DIR")
	}
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return command.WithHint(err, "check that the directory exists and is writable")
	}
	return command.UsageError(err, "run 'drover tls cert --help'")
}
