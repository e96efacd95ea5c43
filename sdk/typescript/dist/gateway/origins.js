// Decides which sites' pages may call a gateway.
import { Rejection } from "./failures.js";
/** Anyone can send an origin, so the log gets each once in this time, and at most MAX_REPORTS of them. */
const REPORT_MS = 60_000;
const MAX_REPORTS = 10;
export class Origins {
    #listed;
    #log;
    #reported = new Set();
    #clearedAt = performance.now();
    constructor(listed, log) {
        for (const origin of listed) {
            if (!URL.canParse(origin) || new URL(origin).origin !== origin)
                throw new TypeError(`origins has "${origin}": want a scheme and a host, such as https://app.example.org`);
        }
        this.#listed = listed;
        this.#log = log;
    }
    /** Returns the CORS headers of a request, or rejects it. Sec-Fetch-Site survives a proxy that changes Host. */
    check(header) {
        const [origin, site] = [header("origin"), header("sec-fetch-site")];
        if (origin && this.#listed.includes(origin)) {
            return {
                "Access-Control-Allow-Origin": origin,
                "Access-Control-Allow-Credentials": "true",
                "Access-Control-Allow-Headers": header("access-control-request-headers") ?? "content-type",
                "Access-Control-Max-Age": "600",
            };
        }
        if (site ? site === "same-origin" : !origin || origin.replace(/^https?:\/\//, "") === header("host"))
            return {};
        if (origin)
            this.#report(origin.slice(0, 200).replace(/[^ -~]/g, "?"));
        throw new Rejection(403, "the request comes from another site: add it to the gateway's option origins");
    }
    /** The browser hides the rejection from the page, so only the log can tell. */
    #report(origin) {
        if (performance.now() - this.#clearedAt > REPORT_MS) {
            this.#clearedAt = performance.now();
            this.#reported.clear();
        }
        if (this.#reported.has(origin) || this.#reported.size >= MAX_REPORTS)
            return;
        this.#reported.add(origin);
        const name = JSON.stringify(origin);
        this.#log(new Error(`the gateway has rejected the origin ${name}: if it is yours, add it to the option origins`));
    }
}
