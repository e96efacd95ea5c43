package reason_test

import (
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

func TestNumbersAndNamesAreStable(t *testing.T) {
	codes := []reason.Code{reason.None, reason.Other, reason.Overloaded, reason.Deadline, reason.NoSuccessor,
		reason.StoreOffline, reason.DiskFull, reason.Restoring, reason.OlderRelease, reason.InternalCommand,
		reason.UnknownEffect, reason.Stopping}
	for i, name := range []string{"", "other", "overloaded", "deadline", "no-successor", "store-offline", "disk-full",
		"restoring", "older-release", "internal-command", "unknown-effect", "stopping"} {
		assert.EqualValues(t, i, codes[i])
		assert.Equal(t, name, codes[i].Name())
		assert.Equal(t, codes[i], reason.Named(name))
	}
	assert.Equal(t, "other", reason.Code(200).Name())
	assert.Equal(t, reason.Other, reason.Named("of-a-later-release"))
}

func TestWithKeepsTextAndChain(t *testing.T) {
	err := fmt.Errorf("read: %w", reason.With(reason.DiskFull, io.EOF))
	assert.EqualError(t, err, "read: EOF")
	assert.ErrorIs(t, err, io.EOF)
	assert.Equal(t, reason.DiskFull, reason.Of(err))
	assert.Same(t, io.EOF, reason.With(reason.Other, io.EOF))
}

// These texts arrive without a code. Each producer keeps its text, and the text gives the producer's code.
func TestReleasedReplies(t *testing.T) {
	for _, c := range []struct {
		text string
		err  error
	}{
		{"the store is not accepting writes: the disk of data_dir is full", journal.ErrDiskFull},
		{"the shard is being restored from a backup, and the restore has to finish first", shardlog.ErrSealed},
		{"only the entity itself can cause the command",
			reason.New(reason.InternalCommand, reason.InternalCommandText)},
	} {
		assert.EqualError(t, c.err, c.text)
		var want *reason.Error
		if assert.ErrorAs(t, c.err, &want) {
			assert.Equal(t, want.Code, reason.ParseReply(c.text), c.text)
		}
	}
	assert.Equal(t, reason.Other, reason.ParseReply("context deadline exceeded"))
}

func TestReleasedOperations(t *testing.T) {
	assert.Equal(t, "the release of the entity's owner does not know", keeper.OlderOwner)
	for text, want := range map[string]reason.Code{
		"the release of the entity's owner does not know operation 6: upgrade it":              reason.OlderRelease,
		`this node does not know the call "plan.state/1": it runs another release`:             reason.OlderRelease,
		`this node does not know the operation "x": it runs another release`:                   reason.OlderRelease,
		"not-durable: the release of the entity's owner does not know reset-clock: upgrade it": reason.OlderRelease,
		"the state is too large": reason.None,

		// A rejection may quote an ID, a state or the error of a service.
		`unknown field "the release of the entity's owner does not know"`: reason.None,
		"cannot migrate the device: it runs another release":              reason.None,
	} {
		assert.Equal(t, want, reason.OfOperation(reason.None, text), text)
		assert.Equal(t, reason.Other, reason.OfOperation(reason.Other, text), text)
	}
}

func TestReleasedServiceLibraries(t *testing.T) {
	for text, want := range map[string]reason.Code{
		`unknown effect 'a'`:                                  reason.UnknownEffect,
		`Error: unknown effect "a": the service has b`:        reason.UnknownEffect,
		`the kind k has no effect "a": add durable.Outside`:   reason.UnknownEffect,
		"the service is stopping, and starts no more effects": reason.Stopping,
		"too many connections":                                reason.Overloaded,
		"database: too many connections":                      reason.Other,
	} {
		assert.Equal(t, want, reason.OfService(reason.None, text), text)
		assert.Equal(t, reason.Other, reason.OfService(reason.Other, text), text)
	}
}
