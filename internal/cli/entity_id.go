package cli

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/data/listing"
	"github.com/droverhq/drover/sharding"
)

// Commands print an ID percent-encoded unless it is plain (spec.EntityName.Shown), and all of them accept that form.
// Any bytes are a legal ID, so a%20b can also be meant literally. --escaped says which; without it, the entities that
// exist decide.

const (
	escapedFlag = "escaped"
	escapedHint = "add --escaped if a command has printed the ID, or --escaped=false to take it literally"
)

func addEscapedFlag(cmd *cobra.Command) {
	cmd.Flags().Bool(escapedFlag, false,
		"treat ID as percent-encoded, as commands print it; by default only if that names an existing entity")
}

// entityID returns the ID that an argument stands for.
func entityID(cmd *cobra.Command, c *client.Client, typ, arg string) (string, error) {
	id, err := url.PathUnescape(arg)
	switch escaped, _ := cmd.Flags().GetBool(escapedFlag); {
	case escaped && err != nil:
		return "", command.UsageError(fmt.Errorf("ID is not percent-encoded: %w", err), "write a percent sign as %25")
	case escaped:
		return id, nil
	case cmd.Flags().Changed(escapedFlag), err != nil, id == arg, typ == "", sharding.CheckEntityID(id) != nil,
		spec.NameOf("", id).EscapedID != arg: // no command prints that
		return arg, nil
	}
	if found, err := entityExists(cmd, c, typ, id); err != nil || !found {
		return arg, err
	}
	if sharding.CheckEntityID(arg) != nil {
		return id, nil
	}
	ambiguous, err := entityExists(cmd, c, typ, arg)
	if ambiguous {
		err = command.UsageError(fmt.Errorf("ID %s is ambiguous: type %s has both %q and %q", arg, typ, id, arg),
			escapedHint)
	}
	return id, err
}

// entityExists reports whether "entity list" prints an entity. It is false if the type cannot be listed.
func entityExists(cmd *cobra.Command, c *client.Client, typ, id string) (bool, error) {
	request := spec.ListRequest{Type: sharding.TypeName(typ), Prefix: id, Limit: listing.MaxLimit}
	for {
		page, err := client.Call(cmd.Context(), c, spec.ListEntities, request)
		if p, ok := errors.AsType[*client.Error](err); ok && p.Status < http.StatusInternalServerError {
			return false, nil
		} else if ok {
			p.Detail, p.Problem.Hint = "cannot tell whether ID is percent-encoded: "+p.Detail, escapedHint
		}
		found := slices.Contains(page.IDs, id) || slices.Contains(page.EscapedIDs, spec.NameOf("", id).EscapedID)
		if request.After = page.Next; err != nil || found || page.Next == "" {
			return found, err
		}
	}
}

// receiverOf returns the TYPE/ID to which work is sent, with the ID as other commands accept it.
func receiverOf(w spec.WorkView) string {
	typ, id, ok := strings.Cut(w.To, "/")
	if !ok {
		return command.OrDash(w.To)
	}
	return typ + "/" + spec.NameOf("", id).Shown()
}
