// The HTTP endpoint through which pages reach entities. wire.ts describes its protocol.

import { once } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import { type Client, isDurable } from "../client/client.ts";
import { UnknownOutcomeError } from "../errors.ts";
import { copy, isObject, parse, stringify } from "../json.ts";
import { Failed, failureOf, Rejection } from "./failures.ts";
import { Limiter, type Limits } from "./limits.ts";
import { Origins } from "./origins.ts";
import { RecentCalls, Tickets } from "./resends.ts";
import {
  type Access,
  checkBinding,
  checkLogin,
  hash,
  type Input,
  keyOf,
  limitOf,
  nameOf,
  positionOf,
  queryOf,
  resolve,
} from "./rules.ts";
import { openStream } from "./stream.ts";
import type { Bound } from "./wire.ts";

export interface GatewayOptions {
  /** Other sites whose pages may call with the user's cookies, such as "https://app.example.org". */
  origins?: readonly string[];
  limits?: Partial<Limits>;
  /** Gets the errors whose text pages do not see, and rejected origins. By default console.error. */
  onError?: (error: unknown) => void;
}

/** `R` is the server's type of request. */
export interface Gateway<R = IncomingMessage> {
  /** For node:http and Express. It reads the body itself. */
  listener(request: R & IncomingMessage, response: ServerResponse): void;
  /** For servers that take a Request and return a Response. */
  fetch(request: R & Request): Promise<Response>;
  /**
   * Ends the streams and turns new requests away, so that pages go to another gateway and the server can stop. It
   * resolves once the calls in progress have been answered. It does not close the client.
   */
  close(): Promise<void>;
}

type Login = Access | false | "" | null | undefined;

type Reply = Bound & { value: unknown };

/** A request of either kind of server. */
interface Incoming<R> {
  original: R;
  method: string | undefined;
  header(name: string): string | undefined;
  /** Undefined if something else has read it. */
  body: AsyncIterable<Uint8Array> | [] | undefined;
  /** Aborted once the response is over, or the page is gone. */
  end: AbortController;
  /** Set if this gateway has had the same ask before, which may have been applied. */
  resent?: boolean;
  /** Set once the response is a stream. */
  streaming?: boolean;
}

const LOGIN_TIMEOUT_MS = 5000;
/** How long a page may take to send a request, or to read what it has been sent. */
const STALL_TIMEOUT_MS = 30_000;

/** `authorize` returns the rules of a request's user, or nothing without a login. Open streams call it every 5 s. */
export function createGateway<R = IncomingMessage>(
  client: Client,
  authorize: (request: R) => Login | Promise<Login>,
  { origins = [], limits, onError = console.error }: GatewayOptions = {},
): Gateway<R> {
  const limiter = new Limiter(limits);
  const recentCalls = new RecentCalls();
  const tickets = new Tickets();
  const sites = new Origins(origins, onError);
  const inProgress = new Set<Incoming<R>>();
  let closed = false;

  function checkOpen(): void {
    if (closed) throw new Rejection(503, "the gateway is stopping: try again");
  }

  async function accessOf(request: R): Promise<Access> {
    const access = await within(LOGIN_TIMEOUT_MS, "checking the login", authorize(request)).catch((cause) => {
      // The login may ask an entity too, whose error must not pass for the outcome of the page's command.
      throw new Error("cannot check the login", { cause });
    });
    if (!access) throw new Rejection(401, "nobody is logged in: log in");
    if (typeof access.user !== "string" || !access.user)
      throw new Rejection(500, "the gateway's rules name no user: return { user, types }");
    return access;
  }

  async function serve(request: Incoming<R>, log: (error: unknown) => void) {
    const { original, end } = request;
    if (request.method !== "POST") throw new Rejection(405, "send a POST, as @droverhq/drover/browser does");
    // A page of another site cannot send this content type without a preflight request.
    if (request.header("content-type")?.split(";")[0] !== "application/json")
      throw new Rejection(415, "send application/json");
    // A resent ask may be turned away although its first copy was applied, so this precedes the login and the limits.
    const id = request.header("drover-request");
    const digest = id && hash(id);
    request.resent = !!digest && recentCalls.has(digest);
    checkOpen();
    const access = await accessOf(original);
    const usage = limiter.admit(access.user, end.signal);
    const input = await within(STALL_TIMEOUT_MS, "reading a request", readInput(request.body, limiter.limits.bytes));
    end.signal.throwIfAborted();
    if (digest && input.op === "ask") request.resent = recentCalls.record(digest);
    input.repeated ||= request.resent;
    if (input.op !== "stream") {
      const login = checkLogin(access, input);
      const redeem = (ticket: string) => {
        useTicket(tickets, ticket);
        limiter.refund(usage); // the request for the ticket has paid for the ask
      };
      return stringify({ ...(await call(client, redeem, access, input, end.signal)), login });
    }

    const { subscriptions } = input;
    if (!Array.isArray(subscriptions) || !subscriptions.every(isSubscription))
      throw new Rejection(400, "a stream needs a list of subscriptions");
    checkOpen();
    request.streaming = true;
    limiter.charge(usage, subscriptions.length / 10);
    const maxSubscriptions = limiter.limits.subscriptions;
    return openStream(subscriptions, {
      client,
      access,
      usage,
      maxSubscriptions,
      log,
      end,
      authorize: () => accessOf(original),
    });
  }

  async function respond(request: Incoming<R>) {
    inProgress.add(request);
    request.end.signal.addEventListener("abort", () => inProgress.delete(request));
    const log = (error: unknown) => request.end.signal.aborted || onError(error);
    const headers: Record<string, string> = {
      "Content-Type": "application/json",
      "Cache-Control": "no-store, no-transform", // compression would hold events back
      "X-Accel-Buffering": "no", // and so would nginx
      "X-Content-Type-Options": "nosniff",
    };
    try {
      Object.assign(headers, sites.check(request.header));
      if (request.method === "OPTIONS") return { status: 200, headers, body: "" };
      const body = await serve(request, log);
      if (typeof body !== "string") headers["Content-Type"] = "text/event-stream";
      return { status: 200, headers, body };
    } catch (error) {
      const failure = failureOf(error, log);
      if (request.resent && failure.kind !== "refused") failure.kind = "unknown";
      return { status: failure.status, headers, body: JSON.stringify({ failure }) };
    } finally {
      if (closed) headers.Connection = "close"; // or the page's retries would keep the connection alive
    }
  }

  return {
    listener(request, response) {
      if (response.destroyed) return;
      const end = new AbortController();
      response.once("close", () => end.abort());
      const header = (name: string) => request.headers[name]?.toString();
      const body = request.readableEnded ? undefined : request.iterator({ destroyOnReturn: false });
      respond({ original: request, method: request.method, header, body, end })
        .then(async ({ status, headers, body }) => {
          request.resume(); // discards the rest of a rejected request
          await writeBody(response.writeHead(status, headers), body, end.signal);
          // The headers of a stream have offered to keep the connection, for which the server would wait.
          if (closed && typeof body !== "string" && request.httpVersionMajor === 1)
            request.socket.setTimeout(STALL_TIMEOUT_MS).destroySoon();
        })
        .catch(() => response.destroy())
        .finally(() => end.abort()); // a pipelined response emits no "close" if its connection is lost first
    },

    async fetch(request) {
      const end = new AbortController();
      request.signal.addEventListener("abort", () => end.abort());
      const header = (name: string) =>
        request.headers.get(name) ?? (name === "host" ? new URL(request.url).host : undefined);
      const input: Incoming<R>["body"] = request.bodyUsed ? undefined : (request.body ?? []);
      const { body, ...init } = await respond({ original: request, method: request.method, header, body: input, end });
      if (typeof body === "string") end.abort();
      return new Response(body, init);
    },

    async close() {
      closed = true;
      const ended = [...inProgress].map(({ end }) => once(end.signal, "abort"));
      for (const { streaming, end } of inProgress) if (streaming) end.abort();
      await Promise.all(ended);
    },
  };
}

async function call(
  client: Client,
  redeem: (ticket: string) => void,
  access: Access,
  input: Input,
  signal: AbortSignal,
): Promise<Reply> {
  if (input.op === "login") return { value: null };
  if (input.op === "find") {
    const type = input.type as string;
    const page = await client.findPage(type, input.index as string, { ...queryOf(access, input), signal });
    const results = page.results.map((match) => ({ ...match, name: nameOf(access, type, match.id) }));
    return { value: { ...page, results } };
  }
  if (input.op !== "ask" && input.op !== "log") throw new Rejection(400, "op must be ask, log, find, login or stream");
  const { type, id, command, message } = resolve(access, input);
  const binding = checkBinding(access, input, id);
  const entity = client.entity(type, id);
  if (input.op === "log") {
    const before = positionOf(input.before) as "end" | undefined;
    const value = await entity.readLog({
      after: positionOf(input.after),
      before,
      limit: limitOf(input.limit),
      signal,
    });
    return { value, binding };
  }
  const key = keyOf(access, input.key);
  if (input.repeated) {
    const durable = await isDurable(client, type);
    if (durable === undefined) throw new Error(`no node says whether type ${type} keeps its keys`);
    if (!durable)
      throw new UnknownOutcomeError(`type ${type} may forget its keys, so an ask is not repeated`, undefined);
  } else if (typeof input.ticket === "string" && (input.ticket !== "" || !(await isDurable(client, type)))) {
    redeem(input.ticket);
  }
  return { value: await entity.ask(command, message, { key, signal }), binding };
}

function useTicket(tickets: Tickets, ticket: string): void {
  if (ticket === "") {
    throw new Failed({ status: 428, kind: "not-done", text: "the ask needs a ticket", ticket: tickets.issue() });
  }
  if (tickets.use(ticket)) return;
  if (tickets.isOwn(ticket)) throw new UnknownOutcomeError("the ticket of an ask was used before", undefined);
  const text = "the ask has not reached the gateway that it began with: use a durable type, or sticky sessions";
  throw new Failed({ status: 409, kind: "unknown", text, ticket });
}

const isSubscription = (value: unknown) =>
  isObject(value) &&
  typeof value.id === "string" &&
  value.id.length <= 64 &&
  (value.op === "watch" || value.op === "follow");

/** The client encodes the parsed message again, so no text of the page can add a command. */
async function readInput(body: Incoming<unknown>["body"], maxBytes: number): Promise<Input> {
  if (!body) throw new Rejection(500, "the body has been read: mount the gateway before any body parser");
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > maxBytes) throw new Rejection(413, `a request may have ${maxBytes} bytes: send less`);
    chunks.push(chunk);
  }
  try {
    return Object(copy(parse(Buffer.concat(chunks).toString()), "request"));
  } catch {
    throw new Rejection(400, "the request must be a JSON object");
  }
}

async function writeBody(response: ServerResponse, body: string | ReadableStream<Uint8Array>, signal: AbortSignal) {
  for await (const chunk of typeof body === "string" ? [body] : body) {
    const flushed = response.write(chunk);
    if (!flushed) await within(STALL_TIMEOUT_MS, "writing", once(response, "drain", { signal }));
  }
  response.end();
}

function within<T>(ms: number, what: string, work: T | Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`${what} has taken more than ${ms} ms`)), ms);
    void Promise.resolve(work)
      .then(resolve, reject)
      .finally(() => clearTimeout(timer));
  });
}
