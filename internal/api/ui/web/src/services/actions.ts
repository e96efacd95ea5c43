// Changes to the code of a service.

import type { Action } from "../actions";
import { Problem, request, url } from "../api";
import type { Code, Service, ServiceShadow } from "../views";
import { count, figure } from "../words";
import { codeName, identityOf } from "./code";

const codeOf = (s?: Service) => s && [s.active, s.previous, s.shadow].map(identityOf).join();

/** guarded refuses an action if the code has changed since its effects were written. The routes cannot check that. */
function guarded(service: Service, method: string, action: Action): Action {
  const send = async () => {
    const { services }: { services: Service[] } = await (await request("cluster/services", {})).json();
    if (codeOf(services.find((s) => s.type === service.type)) !== codeOf(service)) {
      const message = `The code of ${service.type} has changed since this dialog opened, so nothing was done.`;
      throw new Problem(409, message, "Close it, and check the service again.");
    }
    await request(action.path, { method });
    return undefined;
  };
  return { ...action, send };
}

function downgrade({ version: from }: Code, { version: to }: Code): string | undefined {
  if (!to || to >= from) return undefined;
  return `The state version falls from ${from} to ${to}. Entities with a newer state become unavailable.`;
}

export function rollBack(service: Service, previous: Code): Action {
  const { type, active } = service;
  const risk = downgrade(active, previous);
  return guarded(service, "POST", {
    verb: "Roll back",
    title: `Roll back the service ${type}`,
    effects: [
      `It will run ${codeName(previous)} instead of ${codeName(active)}.`,
      "No entity restarts, and states that the active code has written are not undone.",
      "To return to the active code afterwards, swap it in again.",
    ],
    risk,
    path: url`cluster/services/${type}/rollback` + (risk ? "?force=1" : ""),
  });
}

export function promote(service: Service, shadow: ServiceShadow): Action {
  const { type, active } = service;
  const oneWay =
    active.version > 0 &&
    shadow.version > active.version &&
    `The state version rises from ${active.version} to ${shadow.version}. ` +
      "After a rollback, entities that the new code has written would be unavailable.";
  const renamed =
    active.name && shadow.name !== active.name && `The shadow is the service “${shadow.name}”, not “${active.name}”.`;
  const lower = downgrade(active, shadow);
  return guarded(service, "POST", {
    verb: "Promote",
    title: `Promote the shadow of the service ${type}`,
    effects: [
      `It will run ${codeName(shadow)} instead of ${codeName(active)}.`,
      `The shadow differed on ${figure(shadow.different)} of ${count(shadow.compared, "turn")}.`,
      ...(shadow.errors ? [`It gave no valid answer to ${count(shadow.errors, "turn")}.`] : []),
    ],
    risk: [oneWay, lower, renamed].filter(Boolean).join(" "),
    path: url`cluster/services/${type}/promote?one_way=${oneWay ? 1 : 0}&force=${lower || renamed ? 1 : 0}`,
  });
}

export function removeShadow(service: Service, shadow: ServiceShadow): Action {
  return guarded(service, "DELETE", {
    verb: "Remove",
    title: `Remove the shadow of the service ${service.type}`,
    effects: [`The shadow, ${codeName(shadow)}, gets no more calls, and its differences are discarded.`],
    path: url`cluster/services/${service.type}/shadow`,
  });
}
