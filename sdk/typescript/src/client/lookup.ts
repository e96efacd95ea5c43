// Name lookups that let a client or a worker reach its nodes while the name service is slow or down.

import dns, { type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/** After this long, the last good addresses stand in for a lookup. */
const LOOKUP_WAIT_MS = 100;

interface Name {
  /** The one in flight. */
  lookup?: { ended: Promise<Error | null>; startedAt: number } | undefined;
  /** Those of the last lookup that has succeeded. */
  addresses?: LookupAddress[];
}

/**
 * Returns the lookup for one name. Each new connection looks it up, and a lookup outlives the attempt that has started
 * it. Connecting begins with the address at the index `first()`, modulo their number.
 */
export function createLookup(first: () => number): LookupFunction {
  const name: Name = {};
  return (hostname, options, callback) => {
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
      const all = name.addresses ?? [];
      const addresses = [...all.slice(first() % all.length), ...all.slice(0, first() % all.length)];
      if (!addresses[0]) callback(error instanceof Error ? error : new Error(`${hostname} has no address`), []);
      else if (options.all) callback(null, addresses);
      else callback(null, addresses[0].address, addresses[0].family);
    };
    const left = Math.max(startedAt + LOOKUP_WAIT_MS - performance.now(), 0);
    const waited: Promise<unknown> = name.addresses ? Promise.race([ended, sleep(left)]) : ended;
    waited.then(answer, answer);
  };
}
