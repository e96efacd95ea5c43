// The counter, the chat and the board as Durable Objects. They take the same requests as Drover.

import { DurableObject } from "cloudflare:workers";

export class Counter extends DurableObject {
  /** @param {number} n */
  add(n) {
    const value = this.get() + n;
    this.ctx.storage.kv.put("value", value);
    return value;
  }

  /** @returns {number} */
  get() {
    return this.ctx.storage.kv.get("value") ?? 0;
  }
}

const text = "x".repeat(200);

/** Each add posts a message to a table. */
export class Chat extends DurableObject {
  constructor(ctx, env) {
    super(ctx, env);
    ctx.storage.sql.exec("CREATE TABLE IF NOT EXISTS log (position INTEGER PRIMARY KEY, value TEXT)");
  }

  /** @returns {number} */
  add() {
    const value = JSON.stringify({ at: Date.now(), text });
    return this.ctx.storage.sql.exec("INSERT INTO log (value) VALUES (?) RETURNING position", value).one().position;
  }

  /** @returns {number} */
  get() {
    return this.ctx.storage.sql.exec("SELECT max(position) AS last FROM log").one().last ?? 0;
  }
}

/** Each card is a row. */
export class Board extends DurableObject {
  constructor(ctx, env) {
    super(ctx, env);
    ctx.storage.sql.exec("CREATE TABLE IF NOT EXISTS cards (id TEXT PRIMARY KEY, title TEXT, col INT) WITHOUT ROWID");
  }

  /** @param {Record<string, { title: string, column: number }>} cards */
  fill(cards) {
    for (const [id, { title, column }] of Object.entries(cards)) {
      this.ctx.storage.sql.exec("INSERT OR REPLACE INTO cards VALUES (?, ?, ?)", id, title, column);
    }
  }

  /** @param {{ id: string, column: number }} move */
  move({ id, column }) {
    this.ctx.storage.sql.exec("UPDATE cards SET col = ? WHERE id = ? RETURNING 1", column, id).one();
  }
}

export default {
  /** @param {Request} request */
  async fetch(request, env) {
    const name = request.url.slice(request.url.lastIndexOf("/") + 1);
    if (request.url.includes("/board/")) {
      const board = env.BOARDS.getByName(name);
      const { fill, move } = await request.json();
      await (fill ? board.fill(fill) : board.move(move));
      return Response.json(null);
    }
    const objects = request.url.includes("/chat/") ? env.CHATS : env.COUNTERS;
    const counter = objects.getByName(name);
    const { add } = await request.json();
    return Response.json(await (add === undefined ? counter.get() : counter.add(add)));
  },
};
