// The web server. It alone has the cluster's token, and lets browsers do three things: watch, bid and offer again.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { json } from "node:stream/consumers";
import { type Client, NotDoneError, RefusedError } from "@droverhq/drover";
import type { AcceptedBid, auction, View } from "./auction.ts";
import type { Listing } from "./catalog.ts";

/** An event for the page, for each entry of a lot's log. */
export interface BidEvent {
  id: string;
  position: number;
  value: AcceptedBid;
}

/** An event for the page, for each change of a lot. `now` lets it count down by the server's clock. */
export interface Update {
  id: string;
  view: View;
  now: number;
}

type Route = (request: IncomingMessage, response: ServerResponse) => unknown;

const MAX_BODY = 1024;
const EARLIER_BIDS = 50;

export function createApp(client: Client, catalog: Listing[]): Server {
  const lot = (id: string) => client.entity<typeof auction>("auction", id);

  async function events(_request: IncomingMessage, response: ServerResponse) {
    const gone = new AbortController();
    const { signal } = gone;
    response.on("close", () => gone.abort());
    response.writeHead(200, {
      "Content-Type": "text/event-stream",
      "Cache-Control": "no-store",
      "X-Accel-Buffering": "no", // nginx would hold events back
    });
    const keepAlive = setInterval(() => response.write(":\n\n"), 15_000); // proxies close idle connections
    signal.addEventListener("abort", () => clearInterval(keepAlive));
    const send = (event: string, data: unknown) =>
      response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);

    send("catalog", catalog);
    const watches = catalog.map(async ({ id }) => {
      for await (const view of lot(id).watch("view", {}, { signal, onDisconnect: () => send("offline", null) })) {
        if (!send("lot", { id, view, now: Date.now() } satisfies Update)) await once(response, "drain", { signal });
      }
    });
    const histories = catalog.map(async ({ id }) => {
      const { last } = await lot(id).readLog({ before: "end", limit: 1, signal });
      for await (const entry of lot(id).follow<AcceptedBid>({ after: Math.max(0, last - EARLIER_BIDS), signal })) {
        if (!send("bid", { id, ...entry } satisfies BidEvent)) await once(response, "drain", { signal });
      }
    });
    await Promise.all([...watches, ...histories]);
  }

  const routes = new Map<string, Route>([
    ["GET /", file("../public/index.html", "text/html; charset=utf-8")],
    ["GET /style.css", file("../public/style.css", "text/css")],
    ["GET /page.js", file("page.js", "text/javascript")],
    ["GET /events", events],
  ]);
  for (const { id, terms } of catalog) {
    routes.set(`GET /${id}.svg`, file(`../public/${id}.svg`, "image/svg+xml"));
    routes.set(
      `POST /lots/${id}/bid`,
      command(({ bidder, amount }) => lot(id).ask("bid", { bidder, amount }, { timeout: 10_000 })),
    );
    routes.set(
      `POST /lots/${id}/offer`,
      command(() => lot(id).ask("offer", terms, { timeout: 10_000 })),
    );
  }

  return createServer(async (request, response) => {
    response.setHeader("Content-Security-Policy", "default-src 'self'; frame-ancestors 'none'");
    response.setHeader("X-Content-Type-Options", "nosniff");
    const route = routes.get(`${request.method} ${request.url?.split("?")[0]}`);
    if (!route) return answer(response, 404, "There is no such page.");
    try {
      await route(request, response);
    } catch (error) {
      if (!response.destroyed) console.error(error);
      response.destroy();
    }
  });
}

function file(path: string, type: string): Route {
  const body = readFileSync(new URL(path, import.meta.url));
  return (_request, response) => response.writeHead(200, { "Content-Type": type }).end(body);
}

/** Returns a route that sends a command, and tells the visitor how it has ended. */
function command(ask: (body: { bidder: string; amount: number }) => Promise<unknown>): Route {
  return async (request, response) => {
    // Another site cannot send this content type without the server's consent.
    if (request.headers["content-type"] !== "application/json") return answer(response, 415, "Send JSON.");
    if (!(Number(request.headers["content-length"]) <= MAX_BODY)) return answer(response, 413, "Send at most 1 KiB.");
    try {
      await ask(Object(await json(request))); // the service validates it
      answer(response, 200, "");
    } catch (error) {
      if (error instanceof RefusedError) return answer(response, 409, error.message);
      if (error instanceof SyntaxError || error instanceof TypeError) return answer(response, 400, "Send valid JSON.");
      console.error(error);
      if (error instanceof NotDoneError) return answer(response, 503, "That did not go through. Try again.");
      answer(response, 504, "That may have gone through. Check the list of bids.");
    }
  };
}

function answer(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { "Content-Type": "text/plain; charset=utf-8" }).end(text);
}
