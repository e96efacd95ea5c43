// The requests of queries.
import { stringify } from "../json.js";
import { checkQuery, plain } from "../query.js";
import { checkName } from "../service/protocol.js";
import { segment } from "./transport.js";
export function indexPath(type, index, count, options) {
    checkQuery(options);
    const { equal, from, before, prefix, after, limit, onSkipped } = options;
    const query = new URLSearchParams();
    if (equal !== undefined)
        query.set("equal", stringify(equal.map(plain), "equal"));
    if (from !== undefined)
        query.set("from", stringify(plain(from), "from"));
    if (before !== undefined)
        query.set("before", stringify(plain(before), "before"));
    if (prefix)
        query.set("prefix", prefix);
    if (onSkipped)
        query.set("partial", "1");
    if (!count && after)
        query.set("after", after);
    if (!count && limit !== undefined)
        query.set("limit", String(limit));
    const path = `/indexes/${segment(checkName(type, "an entity type"))}/${segment(checkName(index, "an index"))}`;
    return `${path}${count ? "/count" : ""}?${query}`;
}
