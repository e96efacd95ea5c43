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

export default {
  /** @param {Request} request */
  async fetch(request, env) {
    const counter = env.COUNTERS.getByName(request.url.slice(request.url.lastIndexOf("/") + 1));
    const { add } = await request.json();
    return Response.json(await (add === undefined ? counter.get() : counter.add(add)));
  },
};
