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
	"github.com/droverhq/drover/internal/entity/listing"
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
	return decodeID(cmd, "ID", typ, arg, func(id string) (bool, error) { return entityExists(cmd, c, typ, id) })
}

// idPrefix returns the beginning of IDs that the prefix of a request stands for.
func idPrefix(cmd *cobra.Command, c *client.Client, r spec.ListRequest) (string, error) {
	return decodeID(cmd, "prefix", string(r.Type), r.Prefix, func(prefix string) (bool, error) {
		request := spec.ListRequest{Type: r.Type, Prefix: prefix, Limit: 1, Partial: r.Partial}
		return anyPage(cmd, c, request, func(p spec.EntityListView) bool { return len(p.IDs)+len(p.EscapedIDs) > 0 })
	})
}

// decodeID chooses between the literal and the decoded meaning of an argument. what names it in messages.
func decodeID(cmd *cobra.Command, what, typ, arg string, exists func(string) (bool, error)) (string, error) {
	id, err := url.PathUnescape(arg)
	switch escaped, _ := cmd.Flags().GetBool(escapedFlag); {
	case escaped && err != nil:
		return "", command.UsageError(fmt.Errorf("%s is not percent-encoded: %w", what, err),
			"write a percent sign as %25")
	case escaped:
		return id, nil
	case cmd.Flags().Changed(escapedFlag), err != nil, id == arg, typ == "", sharding.CheckEntityID(id) != nil:
		return arg, nil
	}
	found := false
	if spec.NameOf("", id).EscapedID == arg { // as commands print it
		if found, err = exists(id); err != nil {
			return "", err
		}
		if !found && reachesDeleted(cmd) {
			return "", command.UsageError(fmt.Errorf("%s %s may mean %q or %q, and a deleted entity cannot tell",
				what, arg, id, arg), escapedHint)
		}
	}
	if !found {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: the %s is taken literally, as %q (printed as %s), not as %q\n"+
			"hint: %s\n", what, arg, spec.NameOf("", arg).Shown(), id, escapedHint)
		return arg, nil
	}
	if sharding.CheckEntityID(arg) != nil {
		return id, nil
	}
	ambiguous, err := exists(arg)
	if ambiguous {
		err = command.UsageError(
			fmt.Errorf("%s %s is ambiguous: type %s has both %q and %q", what, arg, typ, id, arg), escapedHint)
	}
	return id, err
}

// reachesDeleted reports whether a command also changes entities that have no state, and so are not listed.
func reachesDeleted(cmd *cobra.Command) bool {
	purge, _ := cmd.Flags().GetBool("purge")
	return purge || cmd.Name() == "revert"
}

// entityExists reports whether an entity has a state or pending work. Only the admin token can see the latter.
func entityExists(cmd *cobra.Command, c *client.Client, typ, id string) (bool, error) {
	request := spec.ListRequest{Type: sharding.TypeName(typ), Prefix: id, Limit: listing.MaxLimit}
	if found, err := anyPage(cmd, c, request, func(p spec.EntityListView) bool {
		return slices.Contains(p.IDs, id) || slices.Contains(p.EscapedIDs, spec.NameOf("", id).EscapedID)
	}); found || err != nil {
		return found, err
	}
	v, err := client.Call(cmd.Context(), c, spec.InspectEntity, spec.EntityRequest{Type: request.Type, ID: id})
	return v.Exists || v.Open > 0, lookupError(err)
}

// anyPage reports whether a page of a listing matches. It is false if the type cannot be listed.
func anyPage(
	cmd *cobra.Command, c *client.Client, request spec.ListRequest, matches func(spec.EntityListView) bool,
) (bool, error) {
	for {
		page, err := client.Call(cmd.Context(), c, spec.ListEntities, request)
		if err != nil {
			return false, lookupError(err)
		}
		found := matches(page)
		if request.After = page.Next; found || page.Next == "" {
			return found, nil
		}
	}
}

// lookupError returns nil if the type or the token does not allow a lookup.
func lookupError(err error) error {
	if p, ok := errors.AsType[*client.Error](err); ok && p.Status < http.StatusInternalServerError {
		return nil
	} else if ok {
		p.Detail, p.Problem.Hint = "cannot tell whether ID is percent-encoded: "+p.Detail, escapedHint
	}
	return err
}

// receiverOf returns the TYPE/ID to which work is sent, with the ID as other commands accept it.
func receiverOf(w spec.WorkView) string {
	if w.EscapedTo != "" {
		return w.EscapedTo
	}
	typ, id, ok := strings.Cut(w.To, "/")
	if !ok {
		return command.OrDash(w.To)
	}
	return typ + "/" + spec.NameOf("", id).Shown()
}
