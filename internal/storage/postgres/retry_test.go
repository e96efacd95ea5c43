//go:build unix

package postgres

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// Serialization failures are routine in a serializable database: they fail no request, and are no outage.
func testSerializationFailures(t *testing.T, server *pgtest.Server) {
	f := newFixture(t, server, "")
	f.exec(`CREATE SEQUENCE tries;
		CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF nextval('tries') % 3 <> 0 THEN RAISE serialization_failure; END IF;
			RETURN NEW;
		END $$;
		CREATE TRIGGER conflict BEFORE UPDATE ON drover_shards FOR EACH ROW EXECUTE FUNCTION conflict()`)
	f.a.Settle(t, add(t, f.a, change(2)))
	assert.EqualValues(t, 2, journaltest.Own(t, f, place, 2).Durable())
	assert.Empty(t, f.log.String())
}
