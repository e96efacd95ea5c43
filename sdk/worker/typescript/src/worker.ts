import type { Shard } from "@droverhq/drover";

/** Runs for each shard. Its return lets the next owner start. */
export async function handle(shard: Shard): Promise<void> {
  console.log(`shard ${shard.id} starts with epoch ${shard.epoch}`);
  shard.setLoad("cost", shard.id % 3 === 0 ? 500 : 100); // Report what the work really costs.
  while (await shard.wait(1000)) {
    // Do the work here, and let your store reject a lower epoch than it has seen.
  }
  console.log(`shard ${shard.id} stops`);
}
