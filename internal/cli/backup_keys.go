package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/secretfile"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/storage/backup"
)

const (
	identityHint = "name the file with its private key, as age-keygen writes it: --identity FILE"
	maxKeyFile   = 1 << 20
)

// recipientFlag adds --recipient, and returns the function that parses it.
func recipientFlag(cmd *cobra.Command) func() ([]age.Recipient, error) {
	keys := cmd.Flags().StringArray("recipient", nil, "encrypt to this age public `KEY`; can be repeated")
	return func() ([]age.Recipient, error) {
		recipients, err := backup.ParseRecipients(*keys)
		if err != nil {
			return nil, command.UsageError(fmt.Errorf("--recipient: %w", err), "give the key itself, not its file")
		}
		return recipients, nil
	}
}

// recipientsOrDefault returns the given recipients, or else those of the cluster. It asks whatever the reply's
// headers say, so that a proxy that drops headers does not turn encryption off.
func recipientsOrDefault(
	ctx context.Context, c *client.Client, from *client.BackupStream, given []age.Recipient,
) ([]age.Recipient, error) {
	if len(given) > 0 {
		return given, nil
	}
	v, err := client.Call(ctx, c, spec.Backups, spec.BackupsRequest{})
	switch {
	case err != nil:
		return nil, command.WithHint(fmt.Errorf("cannot read the cluster's backup.recipients: %w", err),
			"no backup was saved: make sure that drover cluster backups gets an answer, or give --recipient")
	case from.Recipients == spec.RecipientsRequired && len(v.Recipients) == 0: // another node has answered
		return nil, command.WithHint(errors.New("only some nodes have backup.recipients"),
			"no backup was saved: set the same backup.recipients on every node, or give --recipient")
	case v.RecipientsDiffer && len(v.Recipients) == 0:
		return nil, command.WithHint(errors.New("the cluster encrypts backups, but this node lacks backup.recipients"),
			"no backup was saved: see drover cluster backups, or give --recipient")
	}
	return backup.ParseRecipients(v.Recipients)
}

// readIdentities reads a file of private keys, which may be a pipe. An empty path has none.
func readIdentities(path string) ([]age.Identity, error) {
	if path == "" {
		return nil, nil
	}
	if strings.Contains(path, "AGE-SECRET-KEY-") { // the error of Open would print it
		return nil, command.UsageError(errors.New("--identity takes a file, not the key itself"), identityHint)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, command.UsageError(fmt.Errorf("--identity: %w", err), identityHint)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxKeyFile))
	var lines [][]byte
	if err == nil {
		lines, err = secretfile.Parse(text)
	}
	keys, invalid := age.ParseIdentities(bytes.NewReader(bytes.Join(lines, []byte("\n"))))
	if err != nil || invalid != nil { // either may quote the file
		return nil, command.UsageError(fmt.Errorf("--identity: %q is not a file of age private keys", path),
			identityHint)
	}
	return keys, nil
}

// storeBackup checks a backup while it writes it, encrypted if there are recipients.
func storeBackup(to io.Writer, from io.Reader, recipients []age.Recipient, m *backupMeter) (backup.Summary, error) {
	stored, key, err := backup.Encrypt(from, recipients)
	if err != nil {
		return backup.Summary{}, err
	}
	if key == nil {
		return readNew(io.TeeReader(stored, to), m)
	}
	sum, err := readNew(backup.Decrypt(io.TeeReader(stored, to), key), m)
	sum.Recipients = len(recipients)
	return sum, err
}
