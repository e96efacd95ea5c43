// The web server. It alone has the cluster's token, and lets browsers do three things: watch, bid and offer again.

import { readFileSync } from "node:fs";
import { createServer, type RequestListener as Route, type Server } from "node:http";
import { type Client, createGateway } from "@droverhq/drover";
import type { Listing } from "./catalog.ts";

export function createApp(client: Client, catalog: Listing[]): Server {
  const gateway = createGateway(client, (request) => ({
    user: request.socket.remoteAddress ?? "unknown", // there is no login
    types: {
      auction: {
        id: (name) => catalog.find(({ id }) => id === name)?.id,
        ask: ["bid", "offerAgain"],
        watch: ["view"],
        log: true,
      },
    },
  }));

  const routes = new Map<string, Route>([
    ["GET /", file("../public/index.html", "text/html; charset=utf-8")],
    ["GET /style.css", file("../public/style.css", "text/css")],
    ["GET /page.js", file("public/page.js", "text/javascript")],
    ["GET /now", (_request, response) => response.end(String(Date.now()))],
    ["POST /drover", gateway.listener],
  ]);
  for (const { id } of catalog) {
    routes.set(`GET /${id}.svg`, file(`../public/${id}.svg`, "image/svg+xml"));
  }

  return createServer((request, response) => {
    response.setHeader("Content-Security-Policy", "default-src 'self'; frame-ancestors 'none'");
    response.setHeader("X-Content-Type-Options", "nosniff");
    const route = routes.get(`${request.method} ${request.url?.split("?")[0]}`);
    if (route) route(request, response);
    else response.writeHead(404).end("There is no such page.");
  });
}

function file(path: string, type: string): Route {
  const body = readFileSync(new URL(path, import.meta.url));
  return (_request, response) => response.writeHead(200, { "Content-Type": type }).end(body);
}
