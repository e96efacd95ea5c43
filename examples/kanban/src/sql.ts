// Receives the feed. PGHOST, PGUSER and the other variables of libpq name the database.

import { type Change, stringifyJSON } from "@droverhq/drover";
import pg from "pg";

export const db = new pg.Pool().on("error", (error) => console.error(`PostgreSQL: ${error.message}`));

/** A deleted card keeps a row with its stamp, so that a late delivery cannot bring it back. */
export async function createTables(): Promise<void> {
  await db.query(`
    CREATE TABLE IF NOT EXISTS card_changes (board text, id text, stamp text, card jsonb, PRIMARY KEY (board, id));
    CREATE OR REPLACE VIEW cards AS SELECT board, id, card FROM card_changes WHERE card IS NOT NULL`);
}

export async function toSql(changes: Change[]): Promise<void> {
  await db.query(
    `INSERT INTO card_changes
     SELECT * FROM jsonb_to_recordset($1) AS c (id text, key text, stamp text, value jsonb)
     ON CONFLICT (board, id) DO UPDATE SET stamp = excluded.stamp, card = excluded.card
     WHERE card_changes.stamp < excluded.stamp`,
    [stringifyJSON(changes.filter((change) => change.collection === "cards"))],
  );
}
