// HTTP to the nodes. It uses node:http because fetch normalises paths, in which ".." is a valid ID, and does not
// tell whether a failed request has been sent.

import { readFileSync } from "node:fs";
import http, { type ClientRequest, type IncomingMessage, type OutgoingHttpHeaders } from "node:http";
import https from "node:https";
import { createSecureContext } from "node:tls";
import type { Problem } from "../errors.ts";
import { isObject, parse } from "../json.ts";
import { createLookup } from "./lookup.ts";

const CONNECT_TIMEOUT_MS = 2000;
/** Shorter than the node's two minutes, so that no request meets a connection that the node is closing. */
const IDLE_TIMEOUT_MS = 60_000;
/** How long other nodes are preferred to one that could not be reached. */
const AVOID_MS = 5000;
const PROBE_INTERVAL_MS = 1000;
/** A client leaves an address only so often, because all nodes may fail alike. */
const LEAVE_INTERVAL_MS = 1000;
/** How often a request without an answer has its node checked. */
const CHECK_INTERVAL_MS = 200;
/** It outlasts a pause of one second, and ends before the cluster has replaced a silent node. */
const SILENCE_MS = 1100;
const CLOSED = "the client is closed";
const PROBE = { method: "GET", path: "/healthz", unchecked: true } as const;

export interface Peer {
  /** host:port */
  readonly address: string;
  readonly hostname: string;
  readonly port: string;
  /** Has its connections. */
  agent: http.Agent;
  /** Lets later requests reach another node, if the address stands for several. It acts once in an interval. */
  readonly leave: (intervalMs?: number) => void;
  avoidUntil: number;
  /** Whether it has let a probe or a connection time out. It is then avoided until it answers a probe. */
  silent: boolean;
  /** Checks in the background whether it answers, so that no call has to find out. */
  readonly probe: () => void;
  /** The time of its latest response, or refused probe. */
  heardAt: number;
  /** These are called whenever it is found silent while another node is reachable. */
  readonly onSilence: Set<(cause: Error) => void>;
}

export interface Request {
  method: "GET" | "POST" | "PATCH";
  path: string;
  headers?: OutgoingHttpHeaders;
  body?: string;
  /** The caller notices a silent node itself, so no probe checks it. */
  unchecked?: boolean;
  /** Gets the status and the headers of any response. */
  onResponse?: (response: IncomingMessage) => void;
}

export type Result =
  | { kind: "reply"; value: unknown }
  | { kind: "problem"; problem: Problem; retryAfterMs?: number }
  /** There is no response. If `sent` is false, the node has not seen the request. */
  | { kind: "lost"; sent: boolean; cause: unknown };

/** A request under way. */
export interface Exchange {
  readonly result: Promise<Result>;
  /** Ends it with the result "lost". */
  cancel(cause: unknown): void;
}

/** Reads a successful response. Its value becomes the reply. */
export type BodyReader = (response: IncomingMessage) => Promise<unknown>;

export interface TransportOptions {
  addresses: string | readonly string[];
  token?: string | (() => string) | undefined;
  ca?: string | Buffer | undefined;
  caFile?: string | undefined;
}

export class Transport {
  /** The configured addresses. */
  readonly seeds: readonly Peer[];
  /** The cluster's ID. Requests to advertised addresses carry it, so that a node of another cluster rejects them. */
  cluster: string | undefined;
  /** The owners in the latest map of each type. They stand in while no configured address is reachable. */
  readonly owners = new Map<string, readonly Peer[]>();
  /** Whether all configured addresses are loopback addresses, so that advertised ones may be too. */
  readonly #local: boolean;
  readonly #scheme: string;
  readonly #tls: https.AgentOptions | undefined;
  readonly #token: TransportOptions["token"];
  readonly #peers = new Map<string, Peer>();
  readonly #nextProbe = new Map<Peer, number>();
  readonly #checking = new Set<Peer>();
  readonly #requests = new Set<ClientRequest>();
  #next = 0;
  #closed = false;

  constructor({ addresses, token, ca, caFile }: TransportOptions) {
    const urls = [addresses].flat().map((address) => parseAddress(address, caFile ? "https" : "http"));
    if (!urls[0]) throw new TypeError('a client needs the address of a node, such as "http://127.0.0.1:8080"');
    this.#scheme = urls[0].protocol;
    if (urls.some((url) => url.protocol !== this.#scheme)) throw new TypeError("use one scheme for all addresses");
    if (typeof token !== "function") authorization(token);
    if (caFile && ca) throw new TypeError("give either ca or caFile");
    if (caFile && this.#scheme !== "https:") throw new TypeError("caFile is set, but the addresses are plain HTTP");
    if (this.#scheme === "https:") {
      this.#tls = { secureContext: createSecureContext({ ca: caFile ? readCA(caFile) : ca }) };
    }
    this.#token = token;
    this.seeds = urls.map((url) => this.#intern(url));
    this.#local = urls.every(isLoopback);
  }

  /** Returns the node at a host:port that the cluster has named, or undefined if that is not usable from here. */
  peer(address: unknown): Peer | undefined {
    if (typeof address !== "string") return undefined;
    try {
      const url = parseAddress(`${this.#scheme}//${address}`);
      return this.#local || !isLoopback(url) ? this.#intern(url) : this.#peers.get(url.host);
    } catch {
      return undefined;
    }
  }

  /** Returns the configured addresses in turn, preferring reachable ones and those other than `previous`. */
  anyPeer(previous?: Peer): Peer {
    let reachable = this.seeds.filter(isReachable);
    if (reachable.length === 0) reachable = [...new Set([...this.owners.values()].flat())].filter(isReachable);
    const pool = reachable.length > 0 ? reachable : this.seeds;
    const candidates = pool.length > 1 ? pool.filter((peer) => peer !== previous) : pool;
    return candidates[this.#next++ % candidates.length] ?? (pool[0] as Peer);
  }

  /** Sends a request. If the node goes silent, it gives up a GET, and any request that is not sent yet. */
  exchange(peer: Peer, options: Request, read: BodyReader = readJSON): Exchange {
    const { method, path, headers, body, unchecked, onResponse } = options;
    if (this.#closed) return unsent(CLOSED);
    let token: OutgoingHttpHeaders;
    try {
      token = authorization(typeof this.#token === "function" ? this.#token().trim() : this.#token);
    } catch (cause) {
      return unsent(new Error(`the token function has failed: ${cause}`, { cause }));
    }
    const cluster = this.cluster && !this.seeds.includes(peer) ? { "Drover-Cluster": this.cluster } : {};
    const request = (this.#scheme === "https:" ? https : http).request({
      agent: peer.agent,
      hostname: peer.hostname,
      port: peer.port,
      method,
      path,
      headers: { ...token, ...cluster, ...pathHeader(path), ...headers },
    });
    let sent = false;
    let cancelled = false;
    let lose: (cause: unknown) => void;
    const result = new Promise<Result>((resolve) => {
      lose = (cause) => {
        if (!cancelled) avoid(peer);
        resolve({ kind: "lost", sent, cause });
      };
      request.on("error", (error) => lose(withHint(error)));
      const settle = (outcome: Result) => {
        // An advertised address may lead elsewhere, so it must not end a watch or a listing. Router handles commands.
        const astray = method === "GET" && outcome.kind === "problem" && isForeign(outcome.problem);
        if (astray && !this.seeds.includes(peer)) lose(`the advertised address ${peer.address} rejects requests`);
        else resolve(outcome);
      };
      request.on("response", (response) => readResult(response, read).then(settle, lose));
    });
    request.on("socket", (socket) => {
      sent = request.reusedSocket || !socket.connecting;
      // When a response has just ended, the socket has no listener for the error of a request that is destroyed.
      if (!request.reusedSocket) socket.on("error", () => {});
      if (sent) return;
      const timer = setTimeout(() => {
        peer.silent = true;
        request.destroy(new Error("connecting has timed out"));
      }, CONNECT_TIMEOUT_MS);
      request.once("close", () => clearTimeout(timer));
      socket.once(this.#scheme === "https:" ? "secureConnect" : "connect", () => {
        clearTimeout(timer);
        sent = true;
      });
    });
    const cancel = (cause: unknown) => {
      cancelled = true;
      lose(cause);
      request.destroy();
    };
    const giveUp = (cause: Error) => {
      if (method === "GET" || !sent) cancel(cause);
    };
    if (!unchecked) {
      // The result of a stream is its headers, after which it relies on the checks of other requests.
      const checks = setInterval(() => void this.#check(peer), CHECK_INTERVAL_MS).unref();
      void result.then(() => clearInterval(checks));
      peer.onSilence.add(giveUp);
    }
    this.#requests.add(request);
    request.on("response", (response) => {
      onResponse?.(response);
      peer.heardAt = performance.now();
    });
    request.on("close", () => {
      this.#requests.delete(request);
      peer.onSilence.delete(giveUp);
    });
    request.end(body);
    return { result, cancel };
  }

  close(): void {
    this.#closed = true;
    for (const request of this.#requests) request.destroy(new Error(CLOSED));
    for (const { agent } of this.#peers.values()) agent.destroy();
  }

  async #probe(peer: Peer): Promise<void> {
    if (performance.now() < (this.#nextProbe.get(peer) ?? 0)) return;
    this.#nextProbe.set(peer, Number.POSITIVE_INFINITY);
    peer.silent = (await this.#ping(peer, CONNECT_TIMEOUT_MS)) !== "answered";
    this.#nextProbe.set(peer, performance.now() + PROBE_INTERVAL_MS);
  }

  /**
   * Tells a node that has stopped from one with a slow entity: only the latter answers /healthz. A refused probe is no
   * silence, because a node that shuts down still completes its requests.
   */
  async #check(peer: Peer): Promise<void> {
    const began = performance.now();
    if (began - peer.heardAt < CHECK_INTERVAL_MS / 2 || this.#checking.has(peer) || !this.#hasOther(peer)) return;
    this.#checking.add(peer);
    const outcome = await this.#ping(peer, SILENCE_MS);
    this.#checking.delete(peer);
    if (outcome !== "timeout") peer.heardAt = performance.now();
    if (peer.heardAt >= began || !this.#hasOther(peer)) return;
    peer.silent = true;
    const cause = new Error(`${peer.address} does not respond`);
    for (const listener of [...peer.onSilence]) listener(cause);
  }

  async #ping(peer: Peer, timeoutMs: number): Promise<"answered" | "failed" | "timeout"> {
    const { result, cancel } = this.exchange(peer, PROBE, readText);
    const timer = setTimeout(cancel, timeoutMs, "timeout").unref();
    const outcome = await result;
    clearTimeout(timer);
    if (outcome.kind !== "lost") return "answered";
    return outcome.cause === "timeout" ? "timeout" : "failed";
  }

  #hasOther(peer: Peer): boolean {
    return [this.seeds, ...this.owners.values()].flat().some((other) => other !== peer && isReachable(other));
  }

  #intern({ host, hostname, port }: URL): Peer {
    const known = this.#peers.get(host);
    if (known) return known;
    let [leaves, leftAt] = [0, -Infinity];
    const options = { keepAlive: true, timeout: IDLE_TIMEOUT_MS, lookup: createLookup(() => leaves) };
    const createAgent = () => (this.#tls ? new https.Agent({ ...options, ...this.#tls }) : new http.Agent(options));
    const peer: Peer = {
      address: host,
      hostname: hostname.replace(/[[\]]/g, ""),
      port,
      agent: createAgent(),
      leave: (intervalMs = 0) => {
        if (!this.seeds.includes(peer) || performance.now() < leftAt + intervalMs) return;
        [leaves, leftAt] = [leaves + 1, performance.now()];
        peer.agent.maxFreeSockets = 0; // closes those in use when their requests end
        for (const socket of Object.values(peer.agent.freeSockets).flat()) socket?.destroy();
        peer.agent = createAgent();
      },
      avoidUntil: 0,
      silent: false,
      probe: () => void this.#probe(peer),
      heardAt: 0,
      onSilence: new Set(),
    };
    this.#peers.set(host, peer);
    return peer;
  }
}

function unsent(cause: unknown): Exchange {
  return { result: Promise.resolve({ kind: "lost", sent: false, cause }), cancel() {} };
}

function authorization(token: string | undefined): OutgoingHttpHeaders {
  if (token && !/^[ -~]+$/.test(token)) throw new TypeError("the token must be printable ASCII, without a line end");
  return token ? { Authorization: `Bearer ${token}` } : {};
}

/** Leaves a configured address that is silent or unavailable, or at which only a proxy answers. */
export function leaveAfter(peer: Peer, result: Result): void {
  const unavailable = result.kind === "problem" && result.problem.status === 503 && !result.problem.overloaded;
  const foreign =
    result.kind === "problem" &&
    result.problem.status !== 429 &&
    !String(result.problem.type).startsWith("urn:drover:");
  if (unavailable || foreign || result.kind === "lost") peer.leave(LEAVE_INTERVAL_MS);
}

/** Repeats a path that has escapes, so that the node notices if a proxy decodes and resolves it. */
function pathHeader(target: string): OutgoingHttpHeaders | undefined {
  const [path = ""] = target.split("?", 1);
  return path.includes("%") ? { "Drover-Path": path } : undefined;
}

/** Node.js accepts a file without certificates, and then trusts nobody. */
function readCA(path: string): Buffer {
  const pem = readFileSync(path);
  if (pem.includes("-----BEGIN CERTIFICATE-----")) return pem;
  throw new TypeError(`the CA file ${JSON.stringify(path)} has no certificate: want PEM format, as in ca.pem`);
}

/** Adds the next step to the error of a failed TLS handshake. */
function withHint(error: NodeJS.ErrnoException): Error {
  if (/wrong version number|packet length too long/.test(error.message)) {
    error.message = "the node serves plain HTTP, not HTTPS (use http://, or set http.tls on the node)";
  } else if (/^UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)|SELF_SIGNED_CERT/.test(error.code ?? "")) {
    error.message += " (set caFile to the CA of the node's http.tls.cert, and restart the client)";
  }
  return error;
}

export function avoid(peer: Peer): void {
  peer.avoidUntil = performance.now() + AVOID_MS;
}

export function isReachable(peer: Peer): boolean {
  if (peer.silent) peer.probe();
  return !peer.silent && peer.avoidUntil <= performance.now();
}

/** Reports whether an address leads to the machine that connects to it. A URL has IP addresses in canonical form. */
function isLoopback({ hostname }: URL): boolean {
  return /^((.+\.)?localhost\.?|127(\.\d+){3}|0\.0\.0\.0|\[::(1?|ffff:7f..:\w+)\])$/.test(hostname);
}

function parseAddress(address: string, scheme = "http"): URL {
  try {
    const url = new URL(address.includes("://") ? address : `${scheme}://${address}`);
    if (/^https?:$/.test(url.protocol) && url.href === `${url.origin}/`) return url;
  } catch {
    // Reported below. The address is not quoted, because it may contain a password.
  }
  throw new TypeError("an address must be HOST:PORT, http://HOST:PORT or https://HOST:PORT, without a path or a user");
}

/** Escapes one segment of a path. Dots are escaped too, for proxies that would resolve them. */
export function segment(text: string): string {
  return text === "." || text === ".." ? text.replaceAll(".", "%2E") : encodeURIComponent(text);
}

async function readResult(response: IncomingMessage, read: BodyReader): Promise<Result> {
  const status = response.statusCode ?? 0;
  if (status >= 200 && status < 300) return { kind: "reply", value: await read(response) };
  const text = await readText(response);
  const retryAfterMs = parseRetryAfter(response.headers["retry-after"] ?? "");
  try {
    return { kind: "problem", problem: asProblem(parse(text), status), retryAfterMs };
  } catch {
    return { kind: "problem", problem: { status }, retryAfterMs };
  }
}

/** Reports whether the response may come from another program, or from a node of another cluster. */
export function isForeign({ type }: Problem): boolean {
  const kind = /^urn:drover:problem:(.*)/.exec(String(type))?.[1];
  return kind === undefined || ["unauthorized", "forbidden", "not-found"].includes(kind);
}

/** Converts seconds or a date to milliseconds from now. */
function parseRetryAfter(value: string): number {
  return (value.endsWith("GMT") ? Date.parse(value) - Date.now() : Number(value) * 1000) || 0;
}

export function asProblem(body: unknown, status: number): Problem {
  return { ...(isObject(body) && body), status };
}

export async function readJSON(response: IncomingMessage, parseText = parse): Promise<unknown> {
  const text = await readText(response);
  if (response.statusCode === 200) return parseText(text);
  throw new Error(`status ${response.statusCode} is not a node's reply: check the address and any proxy`);
}

/** Reads the response to a tell. */
export function readAccepted(response: IncomingMessage): Promise<unknown> {
  return response.statusCode === 202 ? readText(response) : readJSON(response);
}

export function readText(response: IncomingMessage): Promise<string> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    response.on("data", (chunk) => chunks.push(chunk));
    response.on("end", () => resolve(Buffer.concat(chunks).toString()));
    response.on("error", reject);
  });
}

/** Yields the complete lines of a response, as many at a time as have arrived. */
export async function* readLines(response: IncomingMessage): AsyncGenerator<string[]> {
  let rest = "";
  for await (const chunk of response.setEncoding("utf8") as AsyncIterable<string>) {
    const lines = chunk.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    yield lines;
  }
}
