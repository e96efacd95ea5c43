// How the test kit takes the place of a worker's network, clock and timer. It is no part of the package's API.
/** By the options of the worker. */
export const drivers = new WeakMap();
