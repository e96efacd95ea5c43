// The entry for pages, which reach entities through a gateway. It needs nothing of Node.js.
import { call, randomId } from "./browser/request.js";
import { subscribe } from "./browser/subscribe.js";
import { Tabs } from "./browser/tabs.js";
import { copy } from "./json.js";
import { plain } from "./query.js";
export * from "./errors.js";
/** Returns a client of the gateway at `url`. Call it once in a page. */
export function connect(url, login) {
    if (login && !login.user)
        throw new TypeError("a login needs user, so that tabs of other users do not share it");
    const address = new Request(url).url;
    const post = async (body, signal) => {
        const headers = { ...(await login?.headers()), "Content-Type": "application/json", "Drover-Request": randomId() };
        return fetch(address, { method: "POST", credentials: "include", headers, body, signal });
    };
    const tabs = new Tabs(`drover/1 ${address} ${login?.user ?? ""}`, post);
    const connection = {
        entity(type, name = "") {
            const entity = {
                ask: (command, message, options = {}) => call(post, { op: "ask", type, name, command, message }, options, options.key ?? randomId()),
                watch: (command, message = {}, options = {}) => subscribe(tabs, copy({ id: "", op: "watch", type, name, command, message }, "watch"), options),
                follow: (options = {}) => subscribe(tabs, copy({ id: "", op: "follow", type, name, after: options.after }, "follow"), options),
                readLog: ({ after, before, limit, ...options } = {}) => call(post, { op: "log", type, name, after, before, limit }, options),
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
            return call(post, { op: "find", type, index, ...range, after, limit }, { timeout, signal });
        },
    };
    return connection;
}
