// The documents in PostgreSQL. The epoch keeps a server that was paused or cut off from overwriting newer data.
import pg from "pg";

export const pool = new pg.Pool({ max: 4, allowExitOnIdle: true });

export const createTable = () =>
  pool.query("CREATE TABLE IF NOT EXISTS documents (name text PRIMARY KEY, epoch bigint NOT NULL, state bytea)");

/** Returns a document's state, or null. From now on, no earlier epoch can save it. */
export async function claim(name, epoch) {
  const { rows } = await pool.query(
    `INSERT INTO documents (name, epoch) VALUES ($1, $2)
     ON CONFLICT (name) DO UPDATE SET epoch = $2 WHERE documents.epoch <= $2 RETURNING state`,
    [name, epoch],
  );
  if (rows.length === 0) throw new Error(`another server has ${name}`);
  return rows[0].state;
}

/** Returns false if a later epoch has claimed the document. */
export async function save(name, epoch, state) {
  const sql = "UPDATE documents SET state = $3 WHERE name = $1 AND epoch = $2";
  return (await pool.query(sql, [name, epoch, state])).rowCount === 1;
}
