// Nodes on loopback that answer as a test tells them to.

import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type RequestListener, type ServerResponse } from "node:http";
import https from "node:https";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { Client, type ClientOptions } from "../src/index.ts";

export interface Seen {
  url: string;
  headers: IncomingHttpHeaders;
  body: string;
}

type Responder = (response: ServerResponse, request: Seen) => unknown;

export const reply = (value: unknown) => (response: ServerResponse) => response.end(JSON.stringify(value));
export const hangUp = (response: ServerResponse) => response.destroy();
export const problem =
  (status: number, type: string, members: object = {}) =>
  (response: ServerResponse) =>
    response.writeHead(status).end(JSON.stringify({ type: `urn:drover:problem:${type}`, status, ...members }));

export class MockNode {
  address = "";
  /** The requests so far, except probes and those for the map. */
  readonly seen: Seen[] = [];
  map: Responder = reply({ durable: true });
  #script: Responder[] = [];
  readonly #server;
  readonly #listener: RequestListener = async (request, response) => {
    const seen = { url: request.url ?? "", headers: request.headers, body: await text(request) };
    if (seen.url.startsWith("/cluster/map/")) return this.map(response, seen);
    if (seen.url === "/healthz") return response.end();
    this.seen.push(seen);
    return (this.#script.length > 1 ? this.#script.shift() : this.#script[0])?.(response, seen);
  };

  constructor(tls?: https.ServerOptions) {
    this.#server = tls ? https.createServer(tls, this.#listener) : createServer(this.#listener);
  }

  static start(t: TestContext, ...script: Responder[]): Promise<MockNode> {
    return new MockNode().listen(t, ...script);
  }

  async listen(t: TestContext, ...script: Responder[]): Promise<this> {
    this.answers(...script);
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    this.address = `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
    t.after(() => this.stop());
    return this;
  }

  /** Each responder takes one request, and the last takes all further ones. */
  answers(...script: Responder[]): void {
    this.#script = script;
    this.seen.length = 0;
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

export function connect(t: TestContext, nodes: MockNode[], options: Partial<ClientOptions> = {}): Client {
  const client = new Client({ addresses: nodes.map((node) => node.address), direct: false, ...options });
  t.after(() => client.close());
  return client;
}
