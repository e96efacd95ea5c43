// The HTTP endpoint through which pages reach entities. wire.ts describes its protocol.
import { once } from "node:events";
import { isDurable } from "../client/client.js";
import { UnknownOutcomeError } from "../errors.js";
import { copy, isObject, parse, stringify } from "../json.js";
import { Failed, failureOf, Rejection } from "./failures.js";
import { Limiter } from "./limits.js";
import { Origins } from "./origins.js";
import { RecentCalls, Tickets } from "./resends.js";
import { checkBinding, checkLogin, hash, keyOf, limitOf, nameOf, positionOf, queryOf, resolve, } from "./rules.js";
import { openStream } from "./stream.js";
const LOGIN_TIMEOUT_MS = 5000;
/** How long a page may take to send a request, or to read what it has been sent. */
const STALL_TIMEOUT_MS = 30_000;
/** `authorize` returns the rules of a request's user, or nothing without a login. Open streams call it every 5 s. */
export function createGateway(client, authorize, { origins = [], limits, onError = console.error } = {}) {
    const limiter = new Limiter(limits);
    const recentCalls = new RecentCalls();
    const tickets = new Tickets();
    const sites = new Origins(origins, onError);
    const inProgress = new Set();
    let closed = false;
    function checkOpen() {
        if (closed)
            throw new Rejection(503, "the gateway is stopping: try again");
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
        checkOpen();
        const access = await accessOf(original);
        const usage = limiter.admit(access.user, end.signal);
        const input = await within(STALL_TIMEOUT_MS, "reading a request", readInput(request.body, limiter.limits.bytes));
        end.signal.throwIfAborted();
        if (digest && input.op === "ask")
            request.resent = recentCalls.record(digest);
        input.repeated ||= request.resent;
        if (input.op !== "stream") {
            const login = checkLogin(access, input);
            const redeem = (ticket) => {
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
    async function respond(request) {
        inProgress.add(request);
        request.end.signal.addEventListener("abort", () => inProgress.delete(request));
        const log = (error) => request.end.signal.aborted || onError(error);
        const headers = {
            "Content-Type": "application/json",
            "Cache-Control": "no-store, no-transform", // compression would hold events back
            "X-Accel-Buffering": "no", // and so would nginx
            "X-Content-Type-Options": "nosniff",
        };
        try {
            Object.assign(headers, sites.check(request.header));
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
        finally {
            if (closed)
                headers.Connection = "close"; // or the page's retries would keep the connection alive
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
            const header = (name) => request.headers.get(name) ?? (name === "host" ? new URL(request.url).host : undefined);
            const input = request.bodyUsed ? undefined : (request.body ?? []);
            const { body, ...init } = await respond({ original: request, method: request.method, header, body: input, end });
            if (typeof body === "string")
                end.abort();
            return new Response(body, init);
        },
        async close() {
            closed = true;
            const ended = [...inProgress].map(({ end }) => once(end.signal, "abort"));
            for (const { streaming, end } of inProgress)
                if (streaming)
                    end.abort();
            await Promise.all(ended);
        },
    };
}
async function call(client, redeem, access, input, signal) {
    if (input.op === "login")
        return { value: null };
    if (input.op === "find") {
        const type = input.type;
        const page = await client.findPage(type, input.index, { ...queryOf(access, input), signal });
        const results = page.results.map((match) => ({ ...match, name: nameOf(access, type, match.id) }));
        return { value: { ...page, results } };
    }
    if (input.op !== "ask" && input.op !== "log")
        throw new Rejection(400, "op must be ask, log, find, login or stream");
    const { type, id, command, message } = resolve(access, input);
    const binding = checkBinding(access, input, id);
    const entity = client.entity(type, id);
    if (input.op === "log") {
        const before = positionOf(input.before);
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
        if (durable === undefined)
            throw new Error(`no node says whether type ${type} keeps its keys`);
        if (!durable)
            throw new UnknownOutcomeError(`type ${type} may forget its keys, so an ask is not repeated`, undefined);
    }
    else if (typeof input.ticket === "string" && (input.ticket !== "" || !(await isDurable(client, type)))) {
        redeem(input.ticket);
    }
    return { value: await entity.ask(command, message, { key, signal }), binding };
}
function useTicket(tickets, ticket) {
    if (ticket === "") {
        throw new Failed({ status: 428, kind: "not-done", text: "the ask needs a ticket", ticket: tickets.issue() });
    }
    if (tickets.use(ticket))
        return;
    if (tickets.isOwn(ticket))
        throw new UnknownOutcomeError("the ticket of an ask was used before", undefined);
    const text = "the ask has not reached the gateway that it began with: use a durable type, or sticky sessions";
    throw new Failed({ status: 409, kind: "unknown", text, ticket });
}
const isSubscription = (value) => isObject(value) &&
    typeof value.id === "string" &&
    value.id.length <= 64 &&
    (value.op === "watch" || value.op === "follow");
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
