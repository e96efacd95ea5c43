// Takes one type's commands to their owners.
import { Batcher } from "./batcher.js";
import { isOverload } from "./call.js";
import { ShardMap } from "./shardmap.js";
import { avoid, isForeign, isReachable } from "./transport.js";
const MAX_REDIRECTS = 5;
export class Router {
    #transport;
    #type;
    #batch;
    #routesDirectly;
    #map;
    #direct = new Map();
    #forwarding = new Map();
    constructor(transport, type, { direct, batch }) {
        this.#transport = transport;
        this.#type = type;
        this.#batch = batch;
        this.#routesDirectly = direct;
        this.#map = new ShardMap(transport, type, direct);
    }
    /** Reports whether the type keeps its keys. It is undefined if no node says. */
    async isDurable() {
        if (this.#map.durable === undefined)
            await this.#map.refresh();
        return this.#map.durable;
    }
    /** Tries the owner and follows its redirects. After any other failure but overload, the nodes forward the command. */
    async send(command, call) {
        const visited = [];
        let owner;
        if (this.#routesDirectly)
            owner = this.#map.owner(command.id);
        else
            this.#map.load();
        let peer;
        for (;;) {
            peer = owner ?? this.#transport.anyPeer(peer);
            const batcher = this.#batcher(peer, owner !== undefined);
            const send = (timeoutMs) => batcher.send(command, timeoutMs, this.#batch);
            const result = await call.attempt(peer, send, this.#map);
            if (result.kind === "reply")
                return result.value;
            if (owner && result.kind === "problem" && result.problem.status === 421) {
                visited.push(owner);
                owner = this.#redirect(result.problem, visited);
            }
            else {
                const direct = owner !== undefined;
                if (!isOverload(result))
                    owner = undefined;
                if (result.kind === "problem" && !this.#transport.seeds.includes(peer) && isForeign(result.problem)) {
                    avoid(peer);
                    if (result.problem.status < 500 && result.problem.status !== 408)
                        continue;
                }
                await call.recover(peer, result, this.#map, direct);
                if (owner)
                    owner = this.#map.owner(command.id);
            }
        }
    }
    /** Returns the node to try next, or undefined if the command is to be forwarded. */
    #redirect(problem, visited) {
        const target = this.#transport.peer(problem.http);
        if (problem.type === "urn:drover:problem:moved")
            this.#map.update(problem.shard, target, problem.epoch);
        const follow = target && isReachable(target) && !visited.includes(target) && visited.length <= MAX_REDIRECTS;
        return follow ? target : undefined;
    }
    #batcher(peer, direct) {
        const batchers = direct ? this.#direct : this.#forwarding;
        let batcher = batchers.get(peer);
        if (!batcher) {
            batcher = new Batcher(this.#transport, peer, this.#type, direct);
            batchers.set(peer, batcher);
        }
        return batcher;
    }
}
