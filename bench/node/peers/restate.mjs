// The counter as a virtual object of Restate. It takes the same bodies as Drover.

import { createServer } from "node:http2";
import { createEndpointHandler, handlers, object } from "@restatedev/restate-sdk";

const counter = object({
  name: "counter",
  handlers: {
    async add(ctx, /** @type {{add: number}} */ { add }) {
      const value = ((await ctx.get("value")) ?? 0) + add;
      ctx.set("value", value);
      return value;
    },
    get: handlers.object.shared(async (ctx, _) => (await ctx.get("value")) ?? 0),
  },
});

createServer(createEndpointHandler({ services: [counter] })).listen(Number(process.env.PORT), process.env.HOST);
