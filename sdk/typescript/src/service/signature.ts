// The Drover-Call header, which shows that a request comes from a node.

import { createHmac, timingSafeEqual } from "node:crypto";

const MAX_SKEW_SECONDS = 300;

/** Returns what is wrong with the signature, or undefined if it is valid. `now` is in milliseconds. */
export function signatureProblem(
  header: string | undefined,
  body: Uint8Array,
  secrets: readonly string[],
  now: number,
): string | undefined {
  if (!header) return "the call is not signed: set secret_file in the node's [type.service]";
  const fields = header.split(",").map((field) => field.trim());
  const time = fields.find((field) => /^t=\d{1,15}$/.test(field))?.slice(2);
  if (time === undefined) return "Drover-Call must have the form t=SECONDS,s=HEX";
  if (Math.abs(now / 1000 - Number(time)) > MAX_SKEW_SECONDS) {
    return "the time of the call is more than five minutes off: check the clocks of the node and the service";
  }
  const signatures = fields.filter((field) => /^s=[0-9a-f]{64}$/i.test(field));
  for (const secret of secrets) {
    const expected = createHmac("sha256", secret).update(`${time}.`).update(body).digest();
    if (signatures.some((field) => timingSafeEqual(Buffer.from(field.slice(2), "hex"), expected))) return undefined;
  }
  return "the signature is wrong: give the node and the service the same secret";
}
