// The HTTP endpoint through which pages reach entities. wire.ts describes its protocol.
import { once } from "node:events";
import { isDurable } from "../client/client.js";
import { UnknownOutcomeError } from "../errors.js";
import { copy, isObject, parse, stringify } from "../json.js";
import { failureOf, Rejection } from "./failures.js";
import { Limiter } from "./limits.js";
import { RecentCalls } from "./resends.js";
import { hash, keyOf, limitOf, nameOf, positionOf, queryOf, resolve } from "./rules.js";
import { openStream } from "./stream.js";
const LOGIN_TIMEOUT_MS = 5000;
/** How long a page may take to send a request, or to read what it has been sent. */
const STALL_TIMEOUT_MS = 30_000;
/** `authorize` returns the rules of a request's user, or nothing without a login. Open streams call it every 5 s. */
export function createGateway(client, authorize, { origins = [], limits, onError = console.error } = {}) {
    const limiter = new Limiter(limits);
    const recentCalls = new RecentCalls();
    for (const origin of origins) {
        if (!URL.canParse(origin) || new URL(origin).origin !== origin)
            throw new TypeError(`origins has "${origin}": want a scheme and a host, such as https://app.example.org`);
    }
    async function accessOf(request) {
        const access = await within(LOGIN_TIMEOUT_MS, "checking the login", authorize(request)).catch((cause) => {
            // The login may ask an entity too, whose error must not pass for the outcome of the page's command.
            throw new Error("cannot check the login", { cause });
        });
        if (!access)
            throw new Rejection(401, "nobody is logged in: log in");
        if (typeof access.user !== "string" || !access.user)
            throw new Rejection(500, "the gateway's rules name no user: return { user, types }");
        return access;
    }
    async function serve(request, log) {
        const { original, end } = request;
        if (request.method !== "POST")
            throw new Rejection(405, "send a POST, as @droverhq/drover/browser does");
        // A page of another site cannot send this content type without a preflight request.
        if (request.header("content-type")?.split(";")[0] !== "application/json")
            throw new Rejection(415, "send application/json");
        // A resent ask may be turned away although its first copy was applied, so this precedes the login and the limits.
        const id = request.header("drover-request");
        const digest = id && hash(id);
        request.resent = !!digest && recentCalls.has(digest);
        const access = await accessOf(original);
        const usage = limiter.admit(access.user, end.signal);
        const input = await within(STALL_TIMEOUT_MS, "reading a request", readInput(request.body, limiter.limits.bytes));
        end.signal.throwIfAborted();
        if (digest && input.op === "ask")
            request.resent = recentCalls.record(digest);
        input.repeated ||= request.resent;
        if (input.op !== "stream")
            return stringify({ value: await call(client, access, input, end.signal) });
        const { subscriptions } = input;
        if (!Array.isArray(subscriptions) || !subscriptions.every(isSubscription))
            throw new Rejection(400, "a stream needs a list of subscriptions");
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
    async function respond(request) {
        const log = (error) => request.end.signal.aborted || onError(error);
        const headers = {
            "Content-Type": "application/json",
            "Cache-Control": "no-store, no-transform", // compression would hold events back
            "X-Accel-Buffering": "no", // and so would nginx
            "X-Content-Type-Options": "nosniff",
        };
        try {
            Object.assign(headers, checkOrigin(request, origins));
            if (request.method === "OPTIONS")
                return { status: 200, headers, body: "" };
            const body = await serve(request, log);
            if (typeof body !== "string")
                headers["Content-Type"] = "text/event-stream";
            return { status: 200, headers, body };
        }
        catch (error) {
            const failure = failureOf(error, log);
            if (request.resent && failure.kind !== "refused")
                failure.kind = "unknown";
            return { status: failure.status, headers, body: JSON.stringify({ failure }) };
        }
    }
    return {
        listener(request, response) {
            if (response.destroyed)
                return;
            const end = new AbortController();
            response.once("close", () => end.abort());
            const header = (name) => request.headers[name]?.toString();
            const body = request.readableEnded ? undefined : request.iterator({ destroyOnReturn: false });
            respond({ original: request, method: request.method, header, body, end })
                .then(({ status, headers, body }) => {
                request.resume(); // discards the rest of a rejected request
                return writeBody(response.writeHead(status, headers), body, end.signal);
            })
                .catch(() => response.destroy())
                .finally(() => end.abort()); // a pipelined response emits no "close" if its connection is lost first
        },
        async fetch(request) {
            const end = new AbortController();
            request.signal.addEventListener("abort", () => end.abort());
            const header = (name) => request.headers.get(name) ?? (name === "host" ? new URL(request.url).host : undefined);
            const input = request.bodyUsed ? undefined : (request.body ?? []);
            const { body, ...init } = await respond({ original: request, method: request.method, header, body: input, end });
            if (typeof body === "string")
                end.abort();
            return new Response(body, init);
        },
    };
}
async function call(client, access, input, signal) {
    if (input.op === "find") {
        const type = input.type;
        const page = await client.findPage(type, input.index, { ...queryOf(access, input), signal });
        return { ...page, results: page.results.map((match) => ({ ...match, name: nameOf(access, type, match.id) })) };
    }
    if (input.op !== "ask" && input.op !== "log")
        throw new Rejection(400, "op must be ask, log, find or stream");
    const { type, id, command, message } = resolve(access, input);
    const entity = client.entity(type, id);
    if (input.op === "log") {
        const before = positionOf(input.before);
        return entity.readLog({ after: positionOf(input.after), before, limit: limitOf(input.limit), signal });
    }
    const key = keyOf(access, input.key);
    if (input.repeated) {
        const durable = await isDurable(client, type);
        if (durable === undefined)
            throw new Error(`no node says whether type ${type} keeps its keys`);
        if (!durable)
            throw new UnknownOutcomeError(`type ${type} may forget its keys, so an ask is not repeated`, undefined);
    }
    return entity.ask(command, message, { key, signal });
}
const isSubscription = (value) => isObject(value) &&
    typeof value.id === "string" &&
    value.id.length <= 64 &&
    (value.op === "watch" || value.op === "follow");
/** Returns the CORS headers of a request, or rejects it. Sec-Fetch-Site survives a proxy that changes Host. */
function checkOrigin({ header }, origins) {
    const [origin, site] = [header("origin"), header("sec-fetch-site")];
    if (origin && origins.includes(origin)) {
        return {
            "Access-Control-Allow-Origin": origin,
            "Access-Control-Allow-Credentials": "true",
            "Access-Control-Allow-Headers": header("access-control-request-headers") ?? "content-type",
            "Access-Control-Max-Age": "600",
        };
    }
    if (site ? site === "same-origin" : !origin || origin.replace(/^https?:\/\//, "") === header("host"))
        return {};
    throw new Rejection(403, "the request comes from another site: add it to the gateway's option origins");
}
/** The client encodes the parsed message again, so no text of the page can add a command. */
async function readInput(body, maxBytes) {
    if (!body)
        throw new Rejection(500, "the body has been read: mount the gateway before any body parser");
    const chunks = [];
    let bytes = 0;
    for await (const chunk of body) {
        bytes += chunk.length;
        if (bytes > maxBytes)
            throw new Rejection(413, `a request may have ${maxBytes} bytes: send less`);
        chunks.push(chunk);
    }
    try {
        return Object(copy(parse(Buffer.concat(chunks).toString()), "request"));
    }
    catch {
        throw new Rejection(400, "the request must be a JSON object");
    }
}
async function writeBody(response, body, signal) {
    for await (const chunk of typeof body === "string" ? [body] : body) {
        const flushed = response.write(chunk);
        if (!flushed)
            await within(STALL_TIMEOUT_MS, "writing", once(response, "drain", { signal }));
    }
    response.end();
}
function within(ms, what, work) {
    return new Promise((resolve, reject) => {
        const timer = setTimeout(() => reject(new Error(`${what} has taken more than ${ms} ms`)), ms);
        void Promise.resolve(work)
            .then(resolve, reject)
            .finally(() => clearTimeout(timer));
    });
}
