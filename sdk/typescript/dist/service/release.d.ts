import type { Service } from "./definition.ts";
/** Returns a hash of a service's handlers, and of the source files in and below the directory of the program. */
export declare function defaultRelease(service: Service): string;
