package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

// maxMessage is the largest http.max_body; of less, the node says what is too large.
const maxMessage = 4 << 20

func newEntityCommand() *cobra.Command {
	return command.NewSectionedGroup("entity", "Send messages to entities, and inspect or repair durable entities",
		command.NewSection("Send messages and follow changes",
			newAskCommand(),
			newTellCommand(),
			newEntityStartCommand(),
			newEntityWatchCommand(),
			newEntityLogCommand(),
		),
		command.NewSection("Find and inspect entities",
			newEntityListCommand(),
			newFindCommand(),
			newInspectCommand(),
			newEntriesCommand(),
			newHistoryCommand(),
		),
		command.NewSection("Export and change stored states",
			newExportCommand(),
			newImportCommand(),
			newPutCommand(),
			newRevertCommand(),
			newEntityUpgradeCommand(),
			newDeleteCommand(),
		),
		command.NewSection("Repair after a failure",
			newStuckCommand(),
			newRetryCommand(),
			newSkipCommand(),
			newResetClockCommand(),
			newRepurgeCommand(),
		),
	)
}

// recipient reads TYPE ID, which a message may follow.
func recipient(cmd *cobra.Command, c *client.Client, args []string) (typ, id string, err error) {
	typ = args[0]
	if id, err = entityID(cmd, c, typ, args[1]); err != nil {
		return "", "", err
	}
	if err := sharding.CheckEntityID(id); err != nil {
		hint := "use a shorter id, such as a hash of the long one"
		if id == "" {
			hint = "name an entity: " + cmd.CommandPath() + " " + typ + " user-42"
			if len(args) > 2 {
				hint += " '" + args[2] + "'"
			}
		}
		return "", "", command.UsageError(err, hint)
	}
	if typ == "" {
		return "", "", command.UsageError(errors.New("the type is empty"), "name a [[type]] of node.toml")
	}
	return typ, id, nil
}

// message reads TYPE ID JSON. A JSON of "-" is standard input.
func message(cmd *cobra.Command, c *client.Client, args []string) (typ, id string, body []byte, err error) {
	typ, id, err = recipient(cmd, c, args)
	if err == nil {
		body, err = readMessage(cmd, args[2])
	}
	return typ, id, body, err
}

// readMessage takes a message, which has to be JSON, from the command line; "-" is standard input.
func readMessage(cmd *cobra.Command, text string) ([]byte, error) {
	return readJSONArg(cmd, "message", text)
}

func readJSONArg(cmd *cobra.Command, noun, text string) ([]byte, error) {
	body := []byte(text)
	if text == "-" {
		var err error
		if body, err = command.ReadUpTo(cmd.InOrStdin(), "standard input", maxMessage+1); err != nil {
			return nil, err
		}
		if len(body) > maxMessage {
			return nil, command.UsageError(fmt.Errorf("the %s has more than %d bytes: no node accepts that much",
				noun, maxMessage), "send it in parts")
		}
	}
	body, err := savedtext.UTF8(body)
	if err == nil {
		err = savedtext.OddJSON(body)
	}
	if err != nil {
		return nil, command.UsageError(fmt.Errorf("the %s is not valid JSON: %w", noun, err), "")
	}
	var v json.RawMessage
	if err := json.Unmarshal(body, &v); err != nil {
		return nil, command.UsageError(fmt.Errorf("the %s is not valid JSON: %w", noun, err),
			httpapi.JSONHint(err,
				`use double quotes for keys and strings, and single quotes around the `+noun+`: '{"name":"value"}'`))
	}
	return body, nil
}

func keyFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("idempotency-key", "",
		"idempotency `key`: a retry with the same key gets a reply but is not applied again")
}

func newAskCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ask TYPE ID JSON",
		Short: "Send a message to an entity and print the reply",
		Long: `Send a message to an entity and print its JSON reply. Pass - as JSON to read the message from
standard input.`,
		Example: `  drover entity ask counter user-42 '{"add":2}'`,
		Args:    command.Wants("TYPE", "ID", "JSON"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	addEscapedFlag(cmd)
	key, timeout := keyFlag(cmd), timeoutFlag(cmd)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		typ, id, body, err := message(cmd, c, args)
		if err != nil {
			return err
		}
		return printAnswer(cmd, *asJSON, *timeout,
			func() (json.RawMessage, error) { return c.Ask(cmd.Context(), typ, id, body, *key, *timeout) })
	})
}

func timeoutFlag(cmd *cobra.Command) *time.Duration {
	return cmd.Flags().Duration("timeout", 30*time.Second, "how long to wait for the reply, from 1ms to 5m")
}

func checkReplyTimeout(timeout time.Duration) error {
	if timeout < time.Millisecond || timeout > 5*time.Minute {
		return fmt.Errorf("--timeout is %s: want 1ms to 5m", timeout)
	}
	return nil
}

// printAnswer prints what f answers.
func printAnswer(cmd *cobra.Command, asJSON bool, timeout time.Duration, f func() (json.RawMessage, error)) error {
	if err := checkReplyTimeout(timeout); err != nil {
		return command.UsageError(err, "for longer work use tell, which does not wait for a reply")
	}
	reply, err := f()
	if p, ok := errors.AsType[*client.Error](err); ok && asJSON && p.Code != "" { // a refusal is an answer too
		return errors.Join(err, command.WriteJSON(cmd.OutOrStdout(), p.Problem))
	}
	if err != nil {
		return err
	}
	if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), reply)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n", reply)
	return err
}

func newTellCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tell TYPE ID JSON",
		Short: "Send a message to an entity without waiting for a reply",
		Long: `Send a message to an entity without waiting for a reply. Delivery is at most once. Pass - as JSON to
read the message from standard input.`,
		Example: `  drover entity tell counter user-42 '{"add":2}'`,
		Args:    command.Wants("TYPE", "ID", "JSON"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	addEscapedFlag(cmd)
	key, asJSON := keyFlag(cmd), command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		typ, id, body, err := message(cmd, c, args)
		if err != nil {
			return err
		}
		if err := c.Tell(cmd.Context(), typ, id, body, *key); err != nil {
			return err
		}
		return done(cmd, *asJSON, "sent")
	})
}

func newEntityStartCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "start TYPE ID",
		Short: "Start an entity without sending it a message",
		Long: `Allocate an entity's shard if necessary, and wait until the entity is in memory. This creates no
state, and is safe to repeat.`,
		Example: `  drover entity start counter user-42`,
		Args:    command.Wants("TYPE", "ID"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	addEscapedFlag(cmd)
	timeout, asJSON := timeoutFlag(cmd), command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if err := checkReplyTimeout(*timeout); err != nil {
			return command.UsageError(err, "leave it out to wait for 30s")
		}
		typ, id, err := recipient(cmd, c, args)
		if err == nil {
			err = c.Start(cmd.Context(), typ, id, *timeout)
		}
		if err != nil {
			return err
		}
		return done(cmd, *asJSON, "started")
	})
}
