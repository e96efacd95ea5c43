// Name lookups for a worker, which must reach its nodes while the name service is slow or down.

import dns, { type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { pause } from "../client/call.ts";

/** After this long, the last good addresses stand in for a lookup. */
const LOOKUP_WAIT_MS = 100;

interface Name {
  /** The one in flight. */
  lookup?: { ended: Promise<Error | null>; startedAt: number } | undefined;
  /** Those of the last lookup that has succeeded. */
  addresses?: LookupAddress[];
}

/** Each new connection looks its name up, and a lookup outlives the attempt that has started it. */
export function createLookup(): LookupFunction {
  const names = new Map<string, Name>();
  return (hostname, options, callback) => {
    const name = names.get(hostname) ?? {};
    names.set(hostname, name);
    name.lookup ??= {
      startedAt: performance.now(),
      ended: new Promise<Error | null>((resolve) => {
        dns.lookup(hostname, { ...options, all: true }, (error, addresses) => {
          if (!error && addresses.length > 0) name.addresses = addresses;
          resolve(error);
        });
      }).finally(() => {
        name.lookup = undefined;
      }),
    };
    const { ended, startedAt } = name.lookup;
    const answer = (error?: unknown) => {
      const { addresses = [] } = name;
      if (!addresses[0]) callback(error instanceof Error ? error : new Error(`${hostname} has no address`), []);
      else if (options.all) callback(null, addresses);
      else callback(null, addresses[0].address, addresses[0].family);
    };
    const left = Math.max(startedAt + LOOKUP_WAIT_MS - performance.now(), 0);
    const waited: Promise<unknown> = name.addresses ? Promise.race([ended, pause(left, [])]) : ended;
    waited.then(answer, answer);
  };
}
