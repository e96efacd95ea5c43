import { serve } from "@droverhq/drover";
import { cart } from "./service.ts";

await serve(cart);
