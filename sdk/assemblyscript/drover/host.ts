// The node's log. asconfig.json also puts abort and console from here in the place of the standard library's.

import { log as hostLog } from "./drover";
import { resumable } from "./resume";

export enum Level {
  Debug = -4,
  Info = 0,
  Warn = 4,
  Error = 8,
}

/** Writes a line to the node's log. */
export function log(level: Level, text: string): void {
  const bytes = String.UTF8.encode(text);
  hostLog(level, changetype<usize>(bytes), bytes.byteLength);
}

/** Ends the call with a trap, which the node reports with this text. */
export function abort(text: string | null = null, file: string | null = null, line: u32 = 0, _column: u32 = 0): void {
  if (resumable() !== null) unreachable(); // an earlier turn was stopped, so this one runs again
  log(Level.Error, (text === null ? "abort" : text) + (file === null ? "" : ` at ${file}:${line}`));
  unreachable();
}

function write(level: Level, text: string): void {
  log(level, text);
}

export namespace console {
  export function debug(text: string): void {
    write(Level.Debug, text);
  }

  export function log(text: string): void {
    write(Level.Info, text);
  }

  export function warn(text: string): void {
    write(Level.Warn, text);
  }

  export function error(text: string): void {
    write(Level.Error, text);
  }
}
