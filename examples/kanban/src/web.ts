// The gateway for pages. It belongs behind a proxy that logs users in and sets X-Forwarded-Email.

import { createServer, type Server } from "node:http";
import { type Client, createGateway } from "@droverhq/drover";

export function createApp(client: Client): Server {
  const gateway = createGateway(client, ({ headers }) => {
    const [user, tenant] = /^[^@]+@([\w.-]+)$/.exec(String(headers["x-forwarded-email"])) ?? [];
    if (!user || !tenant) return undefined;
    const own = { prefix: `${tenant}:`, equal: [tenant] };
    const find = { assignee: own, due: own, label: own };
    return { user, types: { board: { id: (name) => own.prefix + name, ask: ["add", "finish", "remove"], find } } };
  });
  return createServer(gateway.listener);
}
