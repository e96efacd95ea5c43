// The code of a service and the health of its hosts, in words.

import type { Code, Service, ServiceHost } from "../views";
import { shortDigests } from "../words";

export const locationOf = (code: Code): string =>
  shortDigests(code.url || code.source || code.digest || "the code in node.toml");

export const codeName = (code: Code): string =>
  code.release ? `release ${code.release} (${locationOf(code)})` : locationOf(code);

/** identityOf tells one release from another. */
export const identityOf = (code: Code | null): string =>
  JSON.stringify(code && [code.url, code.digest, code.release, code.version]);

export type HostState = "up" | "down" | "unknown" | "switching" | "shadow failed";

/** stateOf classifies a host by its error, for which the route has no code. */
export function stateOf({ error }: ServiceHost): HostState {
  if (!error) return "up";
  if (error.startsWith("no reply: ")) return "unknown";
  if (error.startsWith("it has not applied the latest change")) return "switching";
  return error.startsWith("cannot run the shadow: ") ? "shadow failed" : "down";
}

export const downHosts = (service: Service): ServiceHost[] => service.nodes.filter((host) => stateOf(host) === "down");
