// The web server. A page may do only what the rules of the gateway allow.

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage } from "node:http";
import { Client, createGateway } from "@droverhq/drover";

// Each browser is a guest with a random ID. Replace this with your login.
const userOf = (request: IncomingMessage) => /(?:^|; )guest=([\da-f-]{36})/.exec(request.headers.cookie ?? "")?.[1];
const newGuest = () => `guest=${randomUUID()}; Path=/; HttpOnly; SameSite=Lax`;

const { DROVER_ADDRESS = "127.0.0.1:8080", DROVER_TOKEN, WEB_PORT = "3000" } = process.env;
const client = new Client({ addresses: DROVER_ADDRESS.split(","), token: DROVER_TOKEN });
const type = "__NAME__";
const gateway = createGateway(client, (request) => {
  const user = userOf(request);
  return user && { user, types: { [type]: { id: () => user, ask: ["add", "remove"], watch: ["items"] } } };
});

const [html, script] = [readFileSync("index.html"), readFileSync("build/public/page.js")];
const server = createServer((request, response) => {
  if (request.url === "/drover") return gateway.listener(request, response);
  if (request.url === "/page.js") return response.setHeader("Content-Type", "text/javascript").end(script);
  if (!userOf(request)) response.setHeader("Set-Cookie", newGuest());
  response.setHeader("Content-Type", "text/html").end(html);
}).listen(Number(WEB_PORT), "127.0.0.1", () => console.log(`open http://127.0.0.1:${WEB_PORT}`));

// The server waits for open responses, so the gateway ends its streams. Pages reconnect to the next process.
function stop(): void {
  server.close(() => process.exit());
  // A browser may also hold a connection on which it has sent nothing yet.
  void gateway.close().then(() => setTimeout(() => server.closeAllConnections(), 2000));
}
process.once("SIGINT", stop).once("SIGTERM", stop);
