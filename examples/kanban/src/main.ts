import { Client, serve } from "@droverhq/drover";
import { board } from "./board.ts";
import { createTables } from "./sql.ts";
import { createApp } from "./web.ts";

await createTables();
await serve(board);
createApp(new Client({ addresses: "127.0.0.1:8080" })).listen(3000, "127.0.0.1");
