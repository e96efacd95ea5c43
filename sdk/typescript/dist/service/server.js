// Serves services with node:http, or as a fetch handler.
import { once } from "node:events";
import { createServer } from "node:http";
import { SIGNALS, signalledWorkers } from "../signals.js";
import { Endpoint, headersOf, NOT_POST, TOO_LARGE, } from "./endpoint.js";
import { MAX_BODY } from "./protocol.js";
/** A socket takes this many bytes at once. */
const SMALL_BODY = 4096;
const ACCEPT_BATCH = 128;
const ALREADY_READ = { status: 500, body: "the body has been read: mount this listener before any body parser" };
/** Listens for the calls of nodes. */
export async function serve(services, options = {}) {
    const { host = process.env.HOST || "127.0.0.1", port = Number(process.env.PORT || 9000) } = options;
    if (!Number.isInteger(port) || port < 0 || port > 65535)
        throw new TypeError("PORT must be from 0 to 65535");
    const endpoint = new Endpoint(services, options);
    let closed;
    const server = createServer({ keepAlive: true, keepAliveInitialDelay: 60_000 });
    // Only the node closes idle connections. If the service did, it could close one that the node is about to use.
    server.keepAliveTimeout = 0;
    server.on("request", listener(endpoint, () => closed !== undefined, acceptFirst(server)));
    try {
        await once(server.listen(port, host), "listening");
    }
    catch (cause) {
        throw new Error(`cannot listen (${cause.message}): set PORT or HOST to another value`);
    }
    function close(graceMs = 60_000) {
        closed ??= new Promise((resolve) => {
            for (const signal of SIGNALS)
                process.off(signal, onSignal);
            server.once("close", () => resolve(clearTimeout(timer)));
            const timer = setTimeout(() => server.close().closeAllConnections(), graceMs);
            // A supervisor starts the next process only when this one has ended, so turns go on until then.
            void endpoint.stopEffects().then(() => server.close().closeIdleConnections());
        });
        return closed;
    }
    async function onSignal(signal) {
        await close();
        // Otherwise the program has its own shutdown.
        if (process.listenerCount(signal) === 0 && signalledWorkers.size === 0)
            process.exit();
    }
    if (options.signals ?? true)
        for (const signal of SIGNALS)
            process.on(signal, onSignal);
    const bound = server.address();
    const url = `http://${bound.family === "IPv6" ? `[${bound.address}]` : bound.address}:${bound.port}`;
    if (!endpoint.checksSignatures && !/^(127\.|::1$)/.test(bound.address)) {
        console.error(`warning: anyone who reaches ${url} can run effects: set DROVER_SECRET_FILE`);
    }
    if (!options.quiet)
        console.log(`listening on ${url}`);
    return { url, close };
}
/**
 * Node.js accepts one connection in each iteration of its event loop, and turns make the iterations long. So calls wait
 * while connections keep arriving, for up to ACCEPT_BATCH of those.
 */
function acceptFirst(server) {
    let waiting;
    let accepted = 0;
    function check(before) {
        if (accepted > before && accepted < ACCEPT_BATCH)
            return void setImmediate(check, accepted);
        const calls = waiting ?? [];
        waiting = undefined;
        accepted = 0;
        for (const call of calls)
            call();
    }
    server.on("connection", () => {
        if (accepted++ > 0)
            return;
        waiting = [];
        setImmediate(check, 0);
    });
    return (call) => (waiting ? waiting.push(call) : call());
}
/** Returns a listener for your own node:http or node:https server. It reads the body itself. */
export function createListener(services, options = {}) {
    return listener(new Endpoint(services, options), () => false);
}
function listener(endpoint, isClosing, schedule = (call) => call()) {
    function respond(response, answer) {
        if (isClosing() || answer === TOO_LARGE)
            response.setHeader("Connection", "close");
        if (answer === NOT_POST)
            response.setHeader("Allow", "POST");
        const length = Buffer.byteLength(answer.body);
        response.writeHead(answer.status, { ...headersOf(answer), "Content-Length": length });
        if (length <= SMALL_BODY)
            return void response.end(answer.body);
        // A server that closes takes a connection for idle once end() was called, and discards what is not sent yet.
        const { socket } = response;
        response.write(answer.body, () => response.end(() => isClosing() && socket?.destroySoon()));
    }
    return (request, response) => {
        const { headers } = request;
        if (request.method !== "POST")
            return respond(response, NOT_POST);
        if (Number(headers["content-length"]) > MAX_BODY)
            return respond(response, TOO_LARGE);
        if (request.readableEnded)
            return respond(response, ALREADY_READ);
        const chunks = [];
        let size = 0;
        request.on("data", (chunk) => {
            size += chunk.length;
            if (size <= MAX_BODY)
                chunks.push(chunk);
            else if (!response.headersSent)
                respond(response, TOO_LARGE);
        });
        request.on("end", () => schedule(run));
        function run() {
            if (size > MAX_BODY || response.destroyed)
                return;
            const body = chunks.length === 1 ? chunks[0] : Buffer.concat(chunks);
            const onGone = (gone) => response.once("close", gone);
            const answer = endpoint.answer(body, onGone, headers["drover-call"]?.toString(), headers.origin);
            if (answer instanceof Promise)
                answer.then((late) => respond(response, late));
            else
                respond(response, answer);
        }
    };
}
/** Returns a function from Request to Response, for frameworks and runtimes that use the Fetch API. */
export function createHandler(services, options = {}) {
    const endpoint = new Endpoint(services, options);
    async function answer(request) {
        const { method, headers, body } = request;
        if (method !== "POST")
            return NOT_POST;
        if (request.bodyUsed)
            return ALREADY_READ;
        const chunks = [];
        let size = 0;
        for await (const chunk of body ?? []) {
            size += chunk.length;
            if (size > MAX_BODY)
                return TOO_LARGE;
            chunks.push(chunk);
        }
        const signature = headers.get("Drover-Call") ?? undefined;
        const onGone = (gone) => request.signal.aborted ? gone() : request.signal.addEventListener("abort", gone);
        return endpoint.answer(Buffer.concat(chunks), onGone, signature, headers.get("Origin") ?? undefined);
    }
    return async (request) => {
        const result = await answer(request);
        const headers = { ...headersOf(result), ...(result === NOT_POST && { Allow: "POST" }) };
        return new Response(result.body, { status: result.status, headers });
    };
}
