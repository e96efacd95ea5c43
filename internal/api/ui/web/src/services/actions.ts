// Changes to the code of a service.

import type { Action } from "../actions";
import { request, url } from "../api";
import type { Code, Service, ServiceShadow } from "../views";
import { count, figure } from "../words";
import { codeName } from "./code";

// The revision makes the cluster refuse if somebody has changed the code since the operator read the effects.

function downgrade({ version: from }: Code, { version: to }: Code): string | undefined {
  if (!to || to >= from) return undefined;
  return `The state version falls from ${from} to ${to}. Entities with a newer state become unavailable.`;
}

/** unreadable tells the node that the operator has accepted the risk of a downgrade. */
const unreadable = (risk?: string): string => (risk ? "&allow_unreadable=1" : "");

export function rollBack(service: Service, previous: Code): Action {
  const { type, active, revision } = service;
  const lower = downgrade(active, previous);
  const renamed =
    active.name &&
    previous.name &&
    previous.name !== active.name &&
    `That is the service “${previous.name}”, not “${active.name}”.`;
  const risk = [lower, renamed].filter(Boolean).join(" ");
  return {
    verb: "Roll back",
    title: `Roll back the service ${type}`,
    effects: [
      `It will run ${codeName(previous)} instead of ${codeName(active)}.`,
      "No entity restarts, and states that the active code has written are not undone.",
      "To return to the active code afterwards, swap it in again.",
    ],
    risk,
    path: url`cluster/services/${type}/rollback?revision=${revision}&force=${risk ? 1 : 0}` + unreadable(lower),
  };
}

export function promote(service: Service, shadow: ServiceShadow): Action {
  const { type, active, revision } = service;
  const oneWay =
    active.version > 0 &&
    shadow.version > active.version &&
    `The state version rises from ${active.version} to ${shadow.version}. ` +
      "After a rollback, entities that the new code has written would be unavailable.";
  const renamed =
    active.name && shadow.name !== active.name && `The shadow is the service “${shadow.name}”, not “${active.name}”.`;
  const lower = downgrade(active, shadow);
  const force = lower || renamed ? 1 : 0;
  return {
    verb: "Promote",
    title: `Promote the shadow of the service ${type}`,
    effects: [
      `It will run ${codeName(shadow)} instead of ${codeName(active)}.`,
      `The shadow differed on ${figure(shadow.different)} of ${count(shadow.compared, "turn")}.`,
      ...(shadow.errors ? [`It gave no valid answer to ${count(shadow.errors, "turn")}.`] : []),
    ],
    risk: [oneWay, lower, renamed].filter(Boolean).join(" "),
    path:
      url`cluster/services/${type}/promote?revision=${revision}&one_way=${oneWay ? 1 : 0}&force=${force}` +
      unreadable(lower),
  };
}

export function removeShadow(service: Service, shadow: ServiceShadow): Action {
  const path = url`cluster/services/${service.type}/shadow?revision=${service.revision}`;
  return {
    verb: "Remove",
    title: `Remove the shadow of the service ${service.type}`,
    effects: [`The shadow, ${codeName(shadow)}, gets no more calls, and its differences are discarded.`],
    path,
    send: () => request(path, { method: "DELETE" }).then(() => undefined),
  };
}
