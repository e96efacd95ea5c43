// What a page has learnt from its gateway: that the URL works, and which login and entities the page began with.
import { parse } from "../json.js";
export const LOST = { status: 502, kind: "unknown", text: "the gateway does not answer", retry: true };
/** Beyond this many entities, the least recently used one is bound only to the login. */
const MAX_BINDINGS = 10_000;
const keyOf = ({ type, name }) => JSON.stringify([type, name]);
export class Session {
    post;
    /** Set if the URL cannot be used here. Each call and subscription throws it. */
    unusable;
    /** Whether a gateway has ever answered. */
    reached = false;
    /** Whether the gateway has named the login, or is too old to. */
    identified = false;
    #login;
    #bindings = new Map();
    constructor(post) {
        this.post = post;
    }
    /** Returns what the gateway must still find for a request. */
    bound(target) {
        return { login: this.#login, binding: this.#bindings.get(keyOf(target)) };
    }
    /** Takes note of a reply or an event. The first login is final. */
    learn(target, { login, binding }) {
        if (!login && !binding)
            return;
        this.reached = true;
        this.#login ??= login;
        this.identified ||= login !== undefined;
        if (!binding || (login && login !== this.#login))
            return;
        const key = keyOf(target);
        this.#bindings.delete(key);
        this.#bindings.set(key, binding);
        const [oldest = key] = this.#bindings.keys();
        if (this.#bindings.size > MAX_BINDINGS)
            this.#bindings.delete(oldest);
    }
    /** Reads a response, which may be an intermediary's. That may have passed the request on, whatever it answers. */
    async outcomeOf(response) {
        const { status, headers } = response;
        const content = await response.text();
        const body = Object(headers.get("content-type")?.startsWith("application/json") && parse(content));
        if (response.ok ? "value" in body : body.failure?.kind) {
            this.reached = true;
            return body;
        }
        if (status >= 500 || status === 408 || status === 429)
            return { failure: LOST };
        const text = `status ${status} is not from a gateway`;
        // A request that is too large stays so.
        if (status === 413)
            return { failure: { status, kind: "rejected", text: `${text}: send less` } };
        if (this.reached)
            return { failure: { ...LOST, status, text } };
        return { failure: { status, kind: "rejected", text: `${text}: check the URL` } };
    }
}
