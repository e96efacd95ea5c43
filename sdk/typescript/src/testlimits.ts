// The limits that a node applies to the state and the work of a turn; see docs/reference/limits.md.

import { FailedError } from "./errors.ts";
import { stringify } from "./json.ts";
import { type EntityResult, MAX_BODY, MAX_STATE, type Outcome } from "./service/protocol.ts";
import { limit } from "./testentries.ts";

const MAX_UPGRADED_STATE = 4 << 20;
const MAX_ALARMS = 1000;
const MAX_ALARM_BYTES = 4 << 20;
const MAX_SEND = (5 << 20) - 256;
const MAX_CONTEXT = 16 << 10;

interface Before {
  stored: { version: number; text: string } | undefined;
  alarms: Map<string, { message: unknown }>;
}

const size = (value: unknown) => (value === undefined ? 0 : Buffer.byteLength(stringify(value)));
const commandSize = (name: string, message: unknown) => 1 + size({ [name]: message });

/** Throws if a node would not accept the result of a single turn. */
export function checkLimits({ stored, alarms }: Before, result: EntityResult): void {
  const [{ sends = [], tells = [], effects = [], ...outcome }] = result.turns as [Outcome];
  if (size(result) > MAX_BODY) throw new FailedError("the answer has more than 8 MiB: do less in one turn");
  if ([...sends, ...effects].some(({ context }) => size(context) > MAX_CONTEXT)) {
    throw new FailedError("a context has more than 16 KiB: keep the data in the state");
  }
  const upgraded = stored && (result.version ?? 0) > stored.version;
  const most = upgraded ? MAX_UPGRADED_STATE : Math.max(MAX_STATE, Buffer.byteLength(stored?.text ?? ""));
  limit(size(result.state), most, "bytes in the state");
  for (const send of [...sends, ...tells]) limit(commandSize(send.command, send.message), MAX_SEND, "bytes in a Send");
  if (!outcome.alarms) return;
  const after = new Map([...(outcome.delete ? [] : alarms), ...Object.entries(outcome.alarms)]);
  const sizes = [...after].flatMap(([name, alarm]) => (alarm ? [commandSize(name, alarm.message)] : []));
  const bytes = sizes.reduce((sum, each) => sum + each, 0);
  limit(sizes.length, MAX_ALARMS, "alarms of an entity");
  limit(bytes, MAX_ALARM_BYTES, "bytes in the alarms of an entity");
}
