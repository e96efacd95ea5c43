// Hocuspocus with its documents in PostgreSQL. Of Drover it knows only two headers and two paths.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Server } from "@hocuspocus/server";
import * as Y from "yjs";
import { claim, save } from "./store.js";

const [name, port] = process.argv.slice(2);
const files = {
  "/": ["text/html", new URL("index.html", import.meta.url)],
  "/page.js": ["text/javascript", new URL("../build/page.js", import.meta.url)],
};

/** The epoch under which each document in memory was loaded. */
const epochs = new WeakMap();

async function load(document, epoch) {
  const state = await claim(document.name, epoch);
  if (state) Y.applyUpdate(document, state);
  epochs.set(document, Math.max(epoch, epochs.get(document) ?? 0));
}

/**
 * Returns once a document is no longer in memory. Hocuspocus saves it when its last connection closes. The database
 * refuses that for an old copy, so this is also safe for /forget.
 */
async function unload(instance, documentName, response) {
  const has = () => instance.documents.has(documentName) || instance.loadingDocuments.has(documentName);
  while (has() && !response.destroyed) {
    instance.closeConnections(documentName); // the end of a connection may not have arrived
    await sleep(10);
  }
}

const keyOf = (headers) => decodeURIComponent(headers["drover-key"] ?? "");

const server = new Server({
  async onConnect({ documentName, requestHeaders, instance }) {
    // A client names its document in each message, which no proxy reads.
    if (documentName !== keyOf(requestHeaders)) throw new Error("connect to /docs/NAME to edit the document NAME");
    const epoch = Number(requestHeaders["drover-epoch"] ?? 0);
    const document = await (instance.documents.get(documentName) ?? instance.loadingDocuments.get(documentName));
    // The node lets a copy stay if the key has had no other owner. It is then claimed under the new epoch.
    if (document && epochs.get(document) < epoch) await load(document, epoch);
    return { epoch };
  },

  onLoadDocument: ({ document, context }) => load(document, context.epoch),

  async connected({ connection }) {
    connection.sendStateless(name);
  },

  async onStoreDocument({ document }) {
    const saved = await save(document.name, epochs.get(document), Y.encodeStateAsUpdate(document));
    if (!saved) console.error(`${name}: ${document.name} was not saved, because another server has it`);
  },

  async onRequest({ request, response, instance }) {
    const [type, file] = files[request.url] ?? [];
    const seconds = request.url.match(/^\/docs\/.*\?seconds=(\d)$/)?.[1];
    if (request.url === "/release" || request.url === "/forget") {
      await unload(instance, keyOf(request.headers), response);
      response.writeHead(204).end();
    } else if (seconds) {
      // The benchmark's long request, which stands for an export or the answer of a language model.
      for (let i = 0; i < Number(seconds); i++) {
        response.write(".");
        await sleep(1000);
      }
      response.end();
    } else if (file) {
      response.writeHead(200, { "Content-Type": type }).end(readFileSync(file));
    } else {
      response.writeHead(404).end();
    }
    throw null; // tells Hocuspocus that the request is answered
  },
});
server.httpServer.listen(Number(port), "127.0.0.1"); // Server.listen would bind all interfaces

process.once("SIGTERM", async () => {
  const finished = once(server.httpServer.close(), "close");
  for (const socket of server.webSocketServer.clients) socket.close(1012);
  await Promise.race([finished, sleep(10_000)]); // a proxy may keep an idle connection open
  while (server.hocuspocus.documents.size > 0) await sleep(10); // until all are saved
  process.exit();
});
