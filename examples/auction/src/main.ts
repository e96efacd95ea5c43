// Runs the service and the web server in one process. Neither keeps any state.

import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { Client, serve } from "@droverhq/drover";
import { createApp } from "./app.ts";
import { auction } from "./auction.ts";
import { catalog } from "./catalog.ts";

const { AUCTION_NODES = "127.0.0.1:8080", AUCTION_TOKEN, AUCTION_PORT = "3000" } = process.env;

await serve(auction);

console.log(`waiting for a node at ${AUCTION_NODES}: start one in this directory with "drover run"`);
const client = new Client({ addresses: AUCTION_NODES.split(","), token: AUCTION_TOKEN });
for (const { id, terms } of catalog) {
  const lot = client.entity<typeof auction>("auction", id);
  const view = await lot.ask("view", {}, { timeout: 300_000 });
  if (!view.terms) await lot.ask("offer", terms);
}

const app = createApp(client, catalog).listen(Number(AUCTION_PORT), "127.0.0.1");
await once(app, "listening");
console.log(`open http://127.0.0.1:${(app.address() as AddressInfo).port} in two windows`);
