// check.sh runs this beside the installed package and the compiled template.

import assert from "node:assert/strict";
import { Client, NotDoneError, serve } from "@droverhq/drover";

const { cart } = await import(new URL("build/service.js", import.meta.url).href);
const server = await serve(cart, { host: "127.0.0.1", port: 0, secrets: [] });
const response = await fetch(server.url, { method: "POST", body: '{"v":1,"op":"describe","type":"cart"}' });
assert.match(await response.text(), /"reads":\["items"\]/);

// A service is not a node, so it rejects a client's command.
await assert.rejects(new Client({ addresses: server.url }).entity("cart", "a").ask("items"), NotDoneError);
await server.close();
