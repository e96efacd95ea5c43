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

/** PostgreSQL stores neither U+0000 nor half of a surrogate pair, so this replaces them with U+FFFD. */
const toJsonb = (value: unknown) =>
  stringifyJSON(value).replace(/(\\\\)|\\u(?:0000|d[89a-f]..)/g, (_, backslash) => backslash ?? "\ufffd");

/** Keys must stay distinct, so they are percent-encoded instead. */
const toKey = (text: string) => text.replaceAll("%", "%25").replaceAll("\0", "%00");

export async function toSql(changes: Change[]): Promise<void> {
  const rows = changes
    .filter((change) => change.collection === "cards")
    .map((change) => ({ ...change, id: change.escapedId ?? toKey(change.id), key: toKey(change.key ?? "") }));
  await db.query(
    `INSERT INTO card_changes
     SELECT * FROM jsonb_to_recordset($1) AS c (id text, key text, stamp text, value jsonb)
     ON CONFLICT (board, id) DO UPDATE SET stamp = excluded.stamp, card = excluded.card
     WHERE card_changes.stamp < excluded.stamp`,
    [toJsonb(rows)],
  );
}
