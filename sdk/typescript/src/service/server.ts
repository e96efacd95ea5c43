// Serves services with node:http, or as a fetch handler.

import { once } from "node:events";
import { createServer, type RequestListener, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { SIGNALS, signalledWorkers } from "../signals.ts";
import {
  Endpoint,
  type EndpointResponse,
  type HandlerOptions,
  headersOf,
  NOT_POST,
  type Services,
  TOO_LARGE,
} from "./endpoint.ts";
import { MAX_BODY } from "./protocol.ts";

export interface ServeOptions extends HandlerOptions {
  /** By default $HOST, or 127.0.0.1. */
  host?: string;
  /** By default $PORT, or 9000. 0 picks a free port. */
  port?: number;
  /** Whether to leave out the line "listening on URL". */
  quiet?: boolean;
  /** Whether SIGINT and SIGTERM close the server and then end the process, unless a worker runs. True by default. */
  signals?: boolean;
}

export interface ServiceServer {
  readonly url: string;
  /** Serves only turns until the running effects finish, then stops. After `graceMs` (60 s) it breaks calls off. */
  close(graceMs?: number): Promise<void>;
}

/** Runs a call, now or soon. */
type Schedule = (call: () => void) => void;

/** A socket takes this many bytes at once. */
const SMALL_BODY = 4096;
const ACCEPT_BATCH = 128;
const ALREADY_READ = { status: 500, body: "the body has been read: mount this listener before any body parser" };

/** Listens for the calls of nodes. */
export async function serve(services: Services, options: ServeOptions = {}): Promise<ServiceServer> {
  const { host = process.env.HOST || "127.0.0.1", port = Number(process.env.PORT || 9000) } = options;
  if (!Number.isInteger(port) || port < 0 || port > 65535) throw new TypeError("PORT must be from 0 to 65535");
  const endpoint = new Endpoint(services, options);
  let closed: Promise<void> | undefined;
  const server = createServer({ keepAlive: true, keepAliveInitialDelay: 60_000 });
  // Only the node closes idle connections. If the service did, it could close one that the node is about to use.
  server.keepAliveTimeout = 0;
  server.on(
    "request",
    listener(endpoint, () => closed !== undefined, acceptFirst(server)),
  );
  try {
    await once(server.listen(port, host), "listening");
  } catch (cause) {
    throw new Error(`cannot listen (${(cause as Error).message}): set PORT or HOST to another value`);
  }

  function close(graceMs = 60_000): Promise<void> {
    closed ??= new Promise((resolve) => {
      for (const signal of SIGNALS) process.off(signal, onSignal);
      server.once("close", () => resolve(clearTimeout(timer)));
      const timer = setTimeout(() => server.close().closeAllConnections(), graceMs);
      // A supervisor starts the next process only when this one has ended, so turns go on until then.
      void endpoint.stopEffects().then(() => server.close().closeIdleConnections());
    });
    return closed;
  }
  async function onSignal(signal: NodeJS.Signals): Promise<void> {
    await close();
    // Otherwise the program has its own shutdown.
    if (process.listenerCount(signal) === 0 && signalledWorkers.size === 0) process.exit();
  }
  if (options.signals ?? true) for (const signal of SIGNALS) process.on(signal, onSignal);

  const bound = server.address() as AddressInfo;
  const url = `http://${bound.family === "IPv6" ? `[${bound.address}]` : bound.address}:${bound.port}`;
  if (!endpoint.checksSignatures && !/^(127\.|::1$)/.test(bound.address)) {
    console.error(`warning: anyone who reaches ${url} can run effects: set DROVER_SECRET_FILE`);
  }
  if (!options.quiet) console.log(`listening on ${url}`);
  return { url, close };
}

/**
 * Node.js accepts one connection in each iteration of its event loop, and turns make the iterations long. So calls wait
 * while connections keep arriving, for up to ACCEPT_BATCH of those.
 */
function acceptFirst(server: Server): Schedule {
  let waiting: (() => void)[] | undefined;
  let accepted = 0;
  function check(before: number): void {
    if (accepted > before && accepted < ACCEPT_BATCH) return void setImmediate(check, accepted);
    const calls = waiting ?? [];
    waiting = undefined;
    accepted = 0;
    for (const call of calls) call();
  }
  server.on("connection", () => {
    if (accepted++ > 0) return;
    waiting = [];
    setImmediate(check, 0);
  });
  return (call) => (waiting ? waiting.push(call) : call());
}

/** Returns a listener for your own node:http or node:https server. It reads the body itself. */
export function createListener(services: Services, options: HandlerOptions = {}): RequestListener {
  return listener(new Endpoint(services, options), () => false);
}

function listener(
  endpoint: Endpoint,
  isClosing: () => boolean,
  schedule: Schedule = (call) => call(),
): RequestListener {
  function respond(response: ServerResponse, answer: EndpointResponse): void {
    if (isClosing() || answer === TOO_LARGE) response.setHeader("Connection", "close");
    if (answer === NOT_POST) response.setHeader("Allow", "POST");
    const length = Buffer.byteLength(answer.body);
    response.writeHead(answer.status, { ...headersOf(answer), "Content-Length": length });
    if (length <= SMALL_BODY) return void response.end(answer.body);
    // A server that closes takes a connection for idle once end() was called, and discards what is not sent yet.
    const { socket } = response;
    response.write(answer.body, () => response.end(() => isClosing() && socket?.destroySoon()));
  }

  return (request, response) => {
    const { headers } = request;
    if (request.method !== "POST") return respond(response, NOT_POST);
    if (Number(headers["content-length"]) > MAX_BODY) return respond(response, TOO_LARGE);
    if (request.readableEnded) return respond(response, ALREADY_READ);
    const chunks: Buffer[] = [];
    let size = 0;
    request.on("data", (chunk: Buffer) => {
      size += chunk.length;
      if (size <= MAX_BODY) chunks.push(chunk);
      else if (!response.headersSent) respond(response, TOO_LARGE);
    });
    request.on("end", () => schedule(run));
    function run(): void {
      if (size > MAX_BODY || response.destroyed) return;
      const body = chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks);
      const onGone = (gone: () => void) => response.once("close", gone);
      const answer = endpoint.answer(body, onGone, headers["drover-call"]?.toString(), headers.origin);
      if (answer instanceof Promise) answer.then((late) => respond(response, late));
      else respond(response, answer);
    }
  };
}

/** Returns a function from Request to Response, for frameworks and runtimes that use the Fetch API. */
export function createHandler(
  services: Services,
  options: HandlerOptions = {},
): (request: Request) => Promise<Response> {
  const endpoint = new Endpoint(services, options);

  async function answer(request: Request): Promise<EndpointResponse> {
    const { method, headers, body } = request;
    if (method !== "POST") return NOT_POST;
    if (request.bodyUsed) return ALREADY_READ;
    const chunks: Uint8Array[] = [];
    let size = 0;
    for await (const chunk of body ?? []) {
      size += chunk.length;
      if (size > MAX_BODY) return TOO_LARGE;
      chunks.push(chunk);
    }
    const signature = headers.get("Drover-Call") ?? undefined;
    const onGone = (gone: () => void) =>
      request.signal.aborted ? gone() : request.signal.addEventListener("abort", gone);
    return endpoint.answer(Buffer.concat(chunks), onGone, signature, headers.get("Origin") ?? undefined);
  }

  return async (request) => {
    const result = await answer(request);
    const headers = { ...headersOf(result), ...(result === NOT_POST && { Allow: "POST" }) };
    return new Response(result.body, { status: result.status, headers });
  };
}
