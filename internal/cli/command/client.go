package command

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"

	"github.com/droverhq/drover/internal/base/problem"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/base/cafile"
)

// clientFlags are the flags of every command that talks to a cluster.
type clientFlags struct {
	address, token, caFile string
}

// addClientFlags adds --address, --token and --ca-file.
func addClientFlags(cmd *cobra.Command) *clientFlags {
	f := &clientFlags{}
	cmd.Flags().StringVar(&f.address, "address", "", "`host:port` or URL of a node (default $DROVER_ADDRESS, or "+
		client.DefaultAddress+")")
	cmd.Flags().StringVar(&f.token, "token", "", "bearer `token` (default $DROVER_TOKEN)")
	cmd.Flags().StringVar(&f.caFile, "ca-file", "", "PEM `file` of the CA for HTTPS (default $DROVER_CA_FILE)")
	return f
}

// Nodes says how to reach several nodes.
type Nodes struct {
	Addresses []string
	CAFile    string
	Token     string

	flag string // --token
}

// FollowToken returns a function that reads the token again, since its file may change. While that is unusable, the
// function returns the last token, and logs why once.
func (n Nodes) FollowToken(log *slog.Logger) func() (string, error) {
	var mu sync.Mutex
	last, failing := n.Token, false
	return func() (string, error) {
		token, err := findToken(n.flag)
		err = cmp.Or(err, checkToken(token))
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			last = token
		} else if !failing {
			log.Warn("the token cannot be read, so the last one stays in use", "error", err)
		}
		failing = err != nil
		return last, nil
	}
}

// AddNodeFlags adds the same flags to a command that calls several nodes, and returns a function that reads them.
func AddNodeFlags(cmd *cobra.Command) func() (Nodes, error) {
	f := addClientFlags(cmd)
	cmd.Flag("address").Usage = "`host:port` or URL of each node, with commas (default $DROVER_ADDRESS, or " +
		client.DefaultAddress + ")"
	return func() (Nodes, error) {
		list, token, caFile, err := f.resolve()
		if f.caFile == "" && strings.HasPrefix(list, "http://") { // the variable may be meant for another cluster
			caFile = ""
		}
		err = cmp.Or(err, checkToken(token))
		return Nodes{strings.Fields(strings.ReplaceAll(list, ",", " ")), caFile, token, f.token}, err
	}
}

// resolve reads the environment, which is not a flag's default so that no help shows a token.
func (f *clientFlags) resolve() (address, token, caFile string, err error) {
	address = cmp.Or(f.address, os.Getenv("DROVER_ADDRESS"), strings.TrimPrefix(client.DefaultAddress, "http://"))
	token, err = findToken(f.token)
	if err != nil {
		err = UsageError(err, "name a UTF-8 file with one token a line, or pass --token")
	}
	return address, token, cmp.Or(f.caFile, os.Getenv("DROVER_CA_FILE")), err
}

// open makes the client. Of a list of nodes, as workers have it, it uses the first.
func (f *clientFlags) open() (*client.Client, error) {
	address, token, caFile, err := f.resolve()
	if err != nil {
		return nil, err
	}
	address, _, _ = strings.Cut(address, ",")
	if caFile != "" && !strings.Contains(address, "://") {
		address = "https://" + address
	}
	c, err := client.New(address, token)
	if err != nil {
		return nil, UsageError(err, "write the address as "+client.DefaultAddress+
			", in --address or DROVER_ADDRESS, and the token without its name, in --token or DROVER_TOKEN")
	}
	switch secure := strings.HasPrefix(c.Address(), "https:"); {
	case !secure && f.caFile != "": // the variable may be meant for another cluster
		return nil, UsageError(errors.New("--ca-file is given, but the address is plain HTTP"),
			"begin the address with https://")
	case secure && caFile != "":
		roots, err := cafile.Read(caFile)
		if err != nil {
			return nil, UsageError(err, "name the CA's certificate with --ca-file or DROVER_CA_FILE")
		}
		c.Trust(roots)
	}
	return c, nil
}

// WithClient makes a command that talks to a node: flags, client, and the hints of its errors.
func WithClient(cmd *cobra.Command, run func(cmd *cobra.Command, c *client.Client,
	args []string) error) *cobra.Command {
	flags := addClientFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := flags.open()
		if err != nil {
			return err
		}
		return hinted(cmd, run(cmd, c, args))
	}
	return cmd
}

const tokenSources = "--token, DROVER_TOKEN or DROVER_TOKEN_FILE"

// hinted adds the next step that the node or the connection suggests, unless the command has named one in its own
// words.
func hinted(cmd *cobra.Command, err error) error {
	if own, ok := errors.AsType[*exitError](err); err == nil || ok && own.hint != "" {
		return err
	}
	hint := ""
	if p, ok := errors.AsType[*client.Error](err); ok {
		switch hint = p.Hint(); p.Kind() {
		case problem.Unauthorized:
			hint = "give the token with " + tokenSources + "; it must be in the node's current http.tokens"
		case problem.Forbidden:
			hint = cmp.Or(hint, "use the admin token") + ", with " + tokenSources
		case problem.BadRequest, problem.NotFound: // the hint may be about paths and queries, which are not what was typed
			if strings.Contains(hint, "GET /") || strings.Contains(hint, "?") {
				hint = "run '" + cmd.CommandPath() + " --help'"
			}
		}
	} else if u, ok := errors.AsType[*client.UnreachableError](err); ok {
		hint = u.Hint()
	} else if s, ok := errors.AsType[*client.StatusError](err); ok {
		hint = s.Hint()
	}
	if hint == "" {
		return err
	}
	return WithHint(err, hint)
}
