// The entry for pages, which reach entities through a gateway. It needs nothing of Node.js.
import { call, randomId } from "./browser/request.js";
import { Session } from "./browser/session.js";
import { subscribe } from "./browser/subscribe.js";
import { Tabs } from "./browser/tabs.js";
import { copy } from "./json.js";
import { plain } from "./query.js";
export * from "./errors.js";
/**
 * Returns a client of the gateway at `url`, which stays with the first login that it finds. Call it once in a page,
 * and again after the page itself has changed the user. On a server, it makes no request until it is used.
 */
export function connect(url, login) {
    if (login && !login.user)
        throw new TypeError("a login needs user, so that tabs of other users do not share it");
    const address = absolute(url);
    const session = new Session(async (body, signal) => {
        const headers = { ...(await login?.headers()), "Content-Type": "application/json", "Drover-Request": randomId() };
        return fetch(address ?? url, { method: "POST", credentials: "include", headers, body, signal });
    });
    if (!address)
        session.unusable = new TypeError(`cannot reach "${url}" from here: call it in the browser, or pass a full URL`);
    // Another tab may change the login before this one's first call, which reports any failure.
    if ("document" in globalThis)
        call(session, { op: "login" }, {}).catch(() => { });
    const tabs = new Tabs(`drover/1 ${address} ${login?.user ?? ""}`, session);
    const connection = {
        entity(type, name = "") {
            const entity = {
                ask: (command, message, options = {}) => call(session, { op: "ask", type, name, command, message }, options, options.key ?? randomId()),
                watch: (command, message = {}, options = {}) => subscribe(session, tabs, copy({ id: "", op: "watch", type, name, command, message }, "watch"), options),
                follow: (options = {}) => subscribe(session, tabs, copy({ id: "", op: "follow", type, name, after: options.after }, "follow"), options),
                readLog: ({ after, before, limit, ...options } = {}) => call(session, { op: "log", type, name, after, before, limit }, options),
            };
            return entity;
        },
        async *find(type, index, options = {}) {
            let { after } = options;
            do {
                const page = await connection.findPage(type, index, { ...options, after });
                yield* page.results;
                after = page.next;
            } while (after);
        },
        async findPage(type, index, { equal, from, before, after, limit, timeout, signal, ...others } = {}) {
            const [unknown] = Object.keys(others);
            if (unknown)
                throw new TypeError(`a page's query has no option "${unknown}": use equal, from and before`);
            const range = { equal: equal?.map(plain), from: from && plain(from), before: before && plain(before) };
            return call(session, { op: "find", type, index, ...range, after, limit }, { timeout, signal });
        },
    };
    return connection;
}
/** Returns nothing for a relative URL outside a page, as during rendering on a server. */
function absolute(url) {
    try {
        return new Request(url).url;
    }
    catch {
        return undefined;
    }
}
