// What run.mjs offers to the test kit. The compiler takes the name of the imported module from the name of this file.

/** Calls drover_resume until it returns, as a node does. */
export declare function resume(): void;
