import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { type Shard, Worker } from "@droverhq/drover";

/** Runs for each shard. Its return lets the next owner start. */
async function handle(shard: Shard): Promise<void> {
  console.log(`shard ${shard.id} starts with epoch ${shard.epoch}`);
  shard.setLoad("cost", shard.id % 3 === 0 ? 500 : 100); // Report what the work really costs.
  while (await shard.wait(1000)) {
    // Do the work here, and let your store reject a lower epoch than it has seen.
  }
  console.log(`shard ${shard.id} stops`);
}

const { DROVER_ADDRESS = "127.0.0.1:8080", DROVER_WORKER: name = hostname(), DROVER_TOKEN } = process.env;
const { DROVER_CA_FILE: caFile, DROVER_TOKEN_FILE: tokenFile } = process.env;
const token = tokenFile ? () => readFileSync(tokenFile, "utf8") : DROVER_TOKEN; // a function is called again
await new Worker({ addresses: DROVER_ADDRESS.split(","), token, caFile, type: "__NAME__", name, handle }).run();
