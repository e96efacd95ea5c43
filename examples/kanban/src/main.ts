import { serve } from "@droverhq/drover";
import { board } from "./board.ts";
import { createTables } from "./sql.ts";

await createTables();
await serve(board);
