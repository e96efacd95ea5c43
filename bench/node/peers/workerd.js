// The counter as a Durable Object. It takes the same requests as Drover.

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

export default {
  /** @param {Request} request */
  async fetch(request, env) {
    const objects = request.url.includes("/chat/") ? env.CHATS : env.COUNTERS;
    const counter = objects.getByName(request.url.slice(request.url.lastIndexOf("/") + 1));
    const { add } = await request.json();
    return Response.json(await (add === undefined ? counter.get() : counter.add(add)));
  },
};
