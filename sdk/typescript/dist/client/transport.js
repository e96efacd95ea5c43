// HTTP to the nodes. It uses node:http because fetch normalises paths, in which ".." is a valid ID, and does not
// tell whether a failed request has been sent.
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createSecureContext } from "node:tls";
import { isObject, parse } from "../json.js";
import { createLookup } from "./lookup.js";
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
const PROBE = { method: "GET", path: "/healthz", unchecked: true };
export class Transport {
    /** The configured addresses. */
    seeds;
    /** The cluster's ID. Requests to advertised addresses carry it, so that a node of another cluster rejects them. */
    cluster;
    /** The owners in the latest map of each type. They stand in while no configured address is reachable. */
    owners = new Map();
    /** Whether all configured addresses are loopback addresses, so that advertised ones may be too. */
    #local;
    #scheme;
    #tls;
    #token;
    #peers = new Map();
    #nextProbe = new Map();
    #checking = new Set();
    #requests = new Set();
    #next = 0;
    #closed = false;
    constructor({ addresses, token, ca, caFile }) {
        const urls = [addresses].flat().map((address) => parseAddress(address, caFile ? "https" : "http"));
        if (!urls[0])
            throw new TypeError('a client needs the address of a node, such as "http://127.0.0.1:8080"');
        this.#scheme = urls[0].protocol;
        if (urls.some((url) => url.protocol !== this.#scheme))
            throw new TypeError("use one scheme for all addresses");
        if (typeof token !== "function")
            authorization(token);
        if (caFile && ca)
            throw new TypeError("give either ca or caFile");
        if (caFile && this.#scheme !== "https:")
            throw new TypeError("caFile is set, but the addresses are plain HTTP");
        if (this.#scheme === "https:") {
            this.#tls = { secureContext: createSecureContext({ ca: caFile ? readCA(caFile) : ca }) };
        }
        this.#token = token;
        this.seeds = urls.map((url) => this.#intern(url));
        this.#local = urls.every(isLoopback);
    }
    /** Returns the node at a host:port that the cluster has named, or undefined if that is not usable from here. */
    peer(address) {
        if (typeof address !== "string")
            return undefined;
        try {
            const url = parseAddress(`${this.#scheme}//${address}`);
            return this.#local || !isLoopback(url) ? this.#intern(url) : this.#peers.get(url.host);
        }
        catch {
            return undefined;
        }
    }
    /** Returns the configured addresses in turn, preferring reachable ones and those other than `previous`. */
    anyPeer(previous) {
        let reachable = this.seeds.filter(isReachable);
        if (reachable.length === 0)
            reachable = [...new Set([...this.owners.values()].flat())].filter(isReachable);
        const pool = reachable.length > 0 ? reachable : this.seeds;
        const candidates = pool.length > 1 ? pool.filter((peer) => peer !== previous) : pool;
        return candidates[this.#next++ % candidates.length] ?? pool[0];
    }
    /** Sends a request. If the node goes silent, it gives up a GET, and any request that is not sent yet. */
    exchange(peer, options, read = readJSON) {
        const { method, path, headers, body, unchecked, onResponse } = options;
        if (this.#closed)
            return unsent(CLOSED);
        let token;
        try {
            token = authorization(typeof this.#token === "function" ? this.#token().trim() : this.#token);
        }
        catch (cause) {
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
        let lose;
        const result = new Promise((resolve) => {
            lose = (cause) => {
                if (!cancelled)
                    avoid(peer);
                resolve({ kind: "lost", sent, cause });
            };
            request.on("error", (error) => lose(withHint(error)));
            const settle = (outcome) => {
                // An advertised address may lead elsewhere, so it must not end a watch or a listing. Router handles commands.
                const astray = method === "GET" && outcome.kind === "problem" && isForeign(outcome.problem);
                if (astray && !this.seeds.includes(peer))
                    lose(`the advertised address ${peer.address} rejects requests`);
                else
                    resolve(outcome);
            };
            request.on("response", (response) => readResult(response, read).then(settle, lose));
        });
        request.on("socket", (socket) => {
            sent = request.reusedSocket || !socket.connecting;
            // When a response has just ended, the socket has no listener for the error of a request that is destroyed.
            if (!request.reusedSocket)
                socket.on("error", () => { });
            if (sent)
                return;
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
        const cancel = (cause) => {
            cancelled = true;
            lose(cause);
            request.destroy();
        };
        const giveUp = (cause) => {
            if (method === "GET" || !sent)
                cancel(cause);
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
    close() {
        this.#closed = true;
        for (const request of this.#requests)
            request.destroy(new Error(CLOSED));
        for (const { agent } of this.#peers.values())
            agent.destroy();
    }
    async #probe(peer) {
        if (performance.now() < (this.#nextProbe.get(peer) ?? 0))
            return;
        this.#nextProbe.set(peer, Number.POSITIVE_INFINITY);
        peer.silent = (await this.#ping(peer, CONNECT_TIMEOUT_MS)) !== "answered";
        this.#nextProbe.set(peer, performance.now() + PROBE_INTERVAL_MS);
    }
    /**
     * Tells a node that has stopped from one with a slow entity: only the latter answers /healthz. A refused probe is no
     * silence, because a node that shuts down still completes its requests.
     */
    async #check(peer) {
        const began = performance.now();
        if (began - peer.heardAt < CHECK_INTERVAL_MS / 2 || this.#checking.has(peer) || !this.#hasOther(peer))
            return;
        this.#checking.add(peer);
        const outcome = await this.#ping(peer, SILENCE_MS);
        this.#checking.delete(peer);
        if (outcome !== "timeout")
            peer.heardAt = performance.now();
        if (peer.heardAt >= began || !this.#hasOther(peer))
            return;
        peer.silent = true;
        const cause = new Error(`${peer.address} does not respond`);
        for (const listener of [...peer.onSilence])
            listener(cause);
    }
    async #ping(peer, timeoutMs) {
        const { result, cancel } = this.exchange(peer, PROBE, readText);
        const timer = setTimeout(cancel, timeoutMs, "timeout").unref();
        const outcome = await result;
        clearTimeout(timer);
        if (outcome.kind !== "lost")
            return "answered";
        return outcome.cause === "timeout" ? "timeout" : "failed";
    }
    #hasOther(peer) {
        return [this.seeds, ...this.owners.values()].flat().some((other) => other !== peer && isReachable(other));
    }
    #intern({ host, hostname, port }) {
        const known = this.#peers.get(host);
        if (known)
            return known;
        let [leaves, leftAt] = [0, -Infinity];
        const options = { keepAlive: true, timeout: IDLE_TIMEOUT_MS, lookup: createLookup(() => leaves) };
        const createAgent = () => (this.#tls ? new https.Agent({ ...options, ...this.#tls }) : new http.Agent(options));
        const peer = {
            address: host,
            hostname: hostname.replace(/[[\]]/g, ""),
            port,
            agent: createAgent(),
            leave: (intervalMs = 0) => {
                if (!this.seeds.includes(peer) || performance.now() < leftAt + intervalMs)
                    return;
                [leaves, leftAt] = [leaves + 1, performance.now()];
                peer.agent.maxFreeSockets = 0; // closes those in use when their requests end
                for (const socket of Object.values(peer.agent.freeSockets).flat())
                    socket?.destroy();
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
function unsent(cause) {
    return { result: Promise.resolve({ kind: "lost", sent: false, cause }), cancel() { } };
}
function authorization(token) {
    if (token && !/^[ -~]+$/.test(token))
        throw new TypeError("the token must be printable ASCII, without a line end");
    return token ? { Authorization: `Bearer ${token}` } : {};
}
/** Leaves a configured address that is silent or unavailable, or at which only a proxy answers. */
export function leaveAfter(peer, result) {
    const unavailable = result.kind === "problem" && result.problem.status === 503 && !result.problem.overloaded;
    const foreign = result.kind === "problem" &&
        result.problem.status !== 429 &&
        !String(result.problem.type).startsWith("urn:drover:");
    if (unavailable || foreign || result.kind === "lost")
        peer.leave(LEAVE_INTERVAL_MS);
}
/** Repeats a path that has escapes, so that the node notices if a proxy decodes and resolves it. */
function pathHeader(target) {
    const [path = ""] = target.split("?", 1);
    return path.includes("%") ? { "Drover-Path": path } : undefined;
}
/** Node.js accepts a file without certificates, and then trusts nobody. */
function readCA(path) {
    const pem = readFileSync(path);
    if (pem.includes("-----BEGIN CERTIFICATE-----"))
        return pem;
    throw new TypeError(`the CA file ${JSON.stringify(path)} has no certificate: want PEM format, as in ca.pem`);
}
/** Adds the next step to the error of a failed TLS handshake. */
function withHint(error) {
    if (/wrong version number|packet length too long/.test(error.message)) {
        error.message = "the node serves plain HTTP, not HTTPS (use http://, or set http.tls on the node)";
    }
    else if (/^UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)|SELF_SIGNED_CERT/.test(error.code ?? "")) {
        error.message += " (set caFile to the CA of the node's http.tls.cert, and restart the client)";
    }
    return error;
}
export function avoid(peer) {
    peer.avoidUntil = performance.now() + AVOID_MS;
}
export function isReachable(peer) {
    if (peer.silent)
        peer.probe();
    return !peer.silent && peer.avoidUntil <= performance.now();
}
/** Reports whether an address leads to the machine that connects to it. A URL has IP addresses in canonical form. */
function isLoopback({ hostname }) {
    return /^((.+\.)?localhost\.?|127(\.\d+){3}|0\.0\.0\.0|\[::(1?|ffff:7f..:\w+)\])$/.test(hostname);
}
function parseAddress(address, scheme = "http") {
    try {
        const url = new URL(address.includes("://") ? address : `${scheme}://${address}`);
        if (/^https?:$/.test(url.protocol) && url.href === `${url.origin}/`)
            return url;
    }
    catch {
        // Reported below. The address is not quoted, because it may contain a password.
    }
    throw new TypeError("an address must be HOST:PORT, http://HOST:PORT or https://HOST:PORT, without a path or a user");
}
/** Escapes one segment of a path. Dots are escaped too, for proxies that would resolve them. */
export function segment(text) {
    return text === "." || text === ".." ? text.replaceAll(".", "%2E") : encodeURIComponent(text);
}
async function readResult(response, read) {
    const status = response.statusCode ?? 0;
    if (status >= 200 && status < 300)
        return { kind: "reply", value: await read(response) };
    const text = await readText(response);
    const retryAfterMs = parseRetryAfter(response.headers["retry-after"] ?? "");
    try {
        return { kind: "problem", problem: asProblem(parse(text), status), retryAfterMs };
    }
    catch {
        return { kind: "problem", problem: { status }, retryAfterMs };
    }
}
/** Reports whether the response may come from another program, or from a node of another cluster. */
export function isForeign({ type }) {
    const kind = /^urn:drover:problem:(.*)/.exec(String(type))?.[1];
    return kind === undefined || ["unauthorized", "forbidden", "not-found"].includes(kind);
}
/** Converts seconds or a date to milliseconds from now. */
function parseRetryAfter(value) {
    return (value.endsWith("GMT") ? Date.parse(value) - Date.now() : Number(value) * 1000) || 0;
}
export function asProblem(body, status) {
    return { ...(isObject(body) && body), status };
}
export async function readJSON(response, parseText = parse) {
    const text = await readText(response);
    if (response.statusCode === 200)
        return parseText(text);
    throw new Error(`status ${response.statusCode} is not a node's reply: check the address and any proxy`);
}
/** Reads the response to a tell. */
export function readAccepted(response) {
    return response.statusCode === 202 ? readText(response) : readJSON(response);
}
export function readText(response) {
    return new Promise((resolve, reject) => {
        const chunks = [];
        response.on("data", (chunk) => chunks.push(chunk));
        response.on("end", () => resolve(Buffer.concat(chunks).toString()));
        response.on("error", reject);
    });
}
/** Yields the complete lines of a response, as many at a time as have arrived. */
export async function* readLines(response) {
    let rest = "";
    for await (const chunk of response.setEncoding("utf8")) {
        const lines = chunk.split("\n");
        lines[0] = rest + lines[0];
        rest = lines.pop() ?? "";
        yield lines;
    }
}
