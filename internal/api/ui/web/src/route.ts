// The URLs of the pages. They are in the fragment, which neither a browser nor a proxy normalises or logs, and which
// leaves relative paths and a proxy's prefix alone.

import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { url } from "./api";
import type { ClusterEvent, EntityName, ShardKey } from "./views";

type Place =
  | { page: "overview" | "operations" | "plan" | "unknown" }
  | { page: "placement" | "services" | "entities"; type?: string }
  | { page: "shard"; type: string; shard: ShardKey }
  | { page: "node"; name: string }
  | { page: "entity"; type: string; entity: EntityName };

export type Route = Place & { path: string; query: URLSearchParams };

const below = (page: string, type?: string): string => (type ? url`#/${page}/${type}` : `#/${page}`);

export const to = {
  overview: "#/",
  operations: "#/operations",
  plan: "#/plan",
  placement: (type?: string) => below("placement", type),
  services: (type?: string) => below("services", type),
  entities: (type?: string) => below("entities", type),
  event: (e: ClusterEvent) => below("placement", e.type) + url`?event=${e.id}`,
  shard: (type: string, shard: ShardKey) =>
    typeof shard === "string" ? url`#/names/${type}/${shard}` : url`#/shards/${type}/${shard}`,
  node: (name: string) => url`#/nodes/${name}`,
  entity: ({ type, escapedId }: EntityName) => `${below("entities", type)}/${escapedId}`,
};

export const slugOf = (title: string): string => title.toLowerCase().replaceAll(" ", "-");

export interface Link {
  text: string;
  href: string;
}

export const nodeLink = (name: string): Link => ({ text: `Show node ${name}`, href: to.node(name) });

/** panelLink leads to the panel of a page that has a title. */
export function panelLink(page: string, title: string): Link {
  return { text: `Show ${title.toLowerCase()}`, href: `${page}?show=${slugOf(title)}` };
}

/** withQuery is the URL of the same page with one parameter set, or removed. */
export function withQuery({ path, query }: Route, name: string, value?: string): string {
  const next = new URLSearchParams(query);
  next.delete("show");
  if (value) next.set(name, value);
  else next.delete(name);
  return next.size ? `#${path}?${next}` : `#${path}`;
}

/** setQuery sets a parameter without an entry in the browser's history, so that Back returns to its last value. */
export function setQuery(route: Route, name: string, value: string) {
  history.replaceState(null, "", withQuery(route, name, value));
  dispatchEvent(new Event("hashchange"));
}

export function go(href: string) {
  location.hash = href;
}

/** decode gives U+FFFD for a segment that is not UTF-8. */
function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return "\ufffd";
  }
}

/** entityAt keeps the escapes of an ID, and adds those that a typed URL lacks, so that the ID is one path segment. */
export function entityAt(type: string, written: string): EntityName {
  const escapedId = written.replace(/(%[0-9a-f]{2})|./gisu, (text, escaped) => escaped ?? encodeURIComponent(text));
  return { type, id: decode(escapedId), escapedId };
}

function placeOf(path: string): Place {
  const [page = "", second = "", ...others] = path.replace(/^\//, "").split("/");
  const [name, rest] = [decode(second), others.join("/")];
  if (page === "entities" && name && rest) return { page: "entity", type: name, entity: entityAt(name, rest) };
  if (page === "shards" && name && /^\d{1,9}$/.test(rest)) return { page: "shard", type: name, shard: Number(rest) };
  if (page === "names" && name && rest) return { page: "shard", type: name, shard: decode(rest) };
  if (rest) return { page: "unknown" };
  if (page === "placement" || page === "services" || page === "entities") return { page, type: name || undefined };
  if (name) return page === "nodes" ? { page: "node", name } : { page: "unknown" };
  if (page === "" || page === "overview") return { page: "overview" };
  return { page: page === "operations" || page === "plan" ? page : "unknown" };
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const follow = () => setHash(location.hash);
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  return useMemo(() => {
    const [path = "", ...query] = hash.slice(1).split("?");
    return { ...placeOf(path), path, query: new URLSearchParams(query.join("?")) };
  }, [hash]);
}
