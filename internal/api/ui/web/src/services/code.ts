// The code of a service and the health of its hosts, in words.

import type { Code, Service, ServiceHost, ServiceStats } from "../views";
import { shortDigests } from "../words";

export const locationOf = (code: Code): string =>
  shortDigests(code.url || code.source || code.digest || "the code in node.toml");

export const codeName = (code: Code): string =>
  code.release ? `release ${code.release} (${locationOf(code)})` : locationOf(code);

export type HostState = "up" | "down" | "unknown" | "switching" | "shadow failed";

/** stateOf classifies a host by its error, for which the route has no code. */
export function stateOf({ error }: ServiceHost): HostState {
  if (!error) return "up";
  if (error.startsWith("no reply: ")) return "unknown";
  if (error.startsWith("it has not applied the latest change")) return "switching";
  return error.startsWith("cannot run the shadow: ") ? "shadow failed" : "down";
}

export const downHosts = (service: Service): ServiceHost[] => service.nodes.filter((host) => stateOf(host) === "down");

const LEAST_FAILURES = 5;
export const FAILING_SHARE = 0.05;

export const fails = (stats?: ServiceStats): boolean =>
  !!stats && stats.failed >= LEAST_FAILURES && stats.failed >= stats.turns * FAILING_SHARE;

/** isFailing is also true if one host fails, which the sum over many would hide. */
export const isFailing = ({ recent, nodes }: Service): boolean => fails(recent) || nodes.some((n) => fails(n.recent));

const isTroubled = (service: Service): boolean =>
  isFailing(service) || downHosts(service).length > 0 || service.nodes.every((host) => stateOf(host) === "unknown");

/** troubledFirst puts the services that are failing, down or without a host before the others. */
export const troubledFirst = (services: Service[]): Service[] =>
  services.toSorted((a, b) => Number(isTroubled(b)) - Number(isTroubled(a)));
