// Names the release of a service that has none of its own.
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
const SOURCE = /\.[cm]?[jt]sx?$/;
/** Bounds the search if the program is in a large directory. */
const MAX_ENTRIES = 5000;
let program;
/** Returns a hash of a service's handlers, and of the source files in and below the directory of the program. */
export function defaultRelease(service) {
    program ??= hashProgram();
    const hash = createHash("sha256").update(program).update(`${service.state}\0${service.upgrade}`);
    if (service.migrate)
        hash.update(`\0${service.migrate}`);
    for (const table of [service.commands, service.reads, service.alarms, service.answers, service.effects]) {
        for (const [name, handler] of table)
            hash.update(`\0${name}\0${handler}`);
    }
    return hash.digest("hex").slice(0, 12);
}
function hashProgram() {
    const hash = createHash("sha256");
    try {
        const main = realpathSync(process.argv[1] ?? "");
        hash.update(basename(main)).update(readFileSync(main));
        hashSources(hash, dirname(main));
    }
    catch {
        // Without a readable program, as in some serverless runtimes, only the handlers count.
    }
    return hash.digest("hex");
}
function hashSources(hash, root) {
    const directories = [""];
    let left = MAX_ENTRIES;
    for (const directory of directories) {
        const entries = readdirSync(join(root, directory), { withFileTypes: true });
        for (const entry of entries.sort((a, b) => (a.name < b.name ? -1 : 1))) {
            if (left-- === 0)
                return;
            if (entry.name.startsWith(".") || entry.name === "node_modules")
                continue;
            const path = join(directory, entry.name);
            if (entry.isDirectory())
                directories.push(path);
            else if (entry.isFile() && SOURCE.test(path))
                hash.update(`\0${path}\0`).update(readFileSync(join(root, path)));
        }
    }
}
