import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { Worker } from "@droverhq/drover";
import { handle } from "./worker.ts";

const { DROVER_ADDRESS = "127.0.0.1:8080", DROVER_WORKER: name = hostname(), DROVER_TOKEN } = process.env;
const { DROVER_CA_FILE: caFile, DROVER_TOKEN_FILE: tokenFile } = process.env;
const token = tokenFile ? () => readFileSync(tokenFile, "utf8") : DROVER_TOKEN; // a function is called again
await new Worker({ addresses: DROVER_ADDRESS.split(","), token, caFile, type: "__NAME__", name, handle }).run();
