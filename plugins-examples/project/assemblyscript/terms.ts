// The Makefile adds these exports to those of strategy.ts if that registers a policy.
export { drover_price, drover_terms } from "./policy";
