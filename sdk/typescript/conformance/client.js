// The client that sdk/conformance drives. Its README has the format of the lines.

import { createInterface } from "node:readline";
import { BadRequestError, Client, NotDoneError, UnknownOutcomeError } from "@droverhq/drover";

const client = new Client({ addresses: process.argv.slice(2) });
for await (const line of createInterface(process.stdin)) {
  const { id, timeout } = JSON.parse(line);
  try {
    console.log(JSON.stringify(await client.entity("counter", id).ask("add", 1, { timeout })));
  } catch (error) {
    if (error instanceof UnknownOutcomeError) console.log("unknown");
    else
      console.log(error instanceof NotDoneError && !(error instanceof BadRequestError) ? "unavailable" : "rejected");
  }
}
client.close();
