// Shares one stream among all tabs, because a browser opens only six HTTP/1.1 connections to a host.
//
// The tab that holds a Web Lock is the leader, and runs the stream. The others send it their subscriptions over a
// BroadcastChannel, and get their events back. Each tab keeps its own cursors. When it hears of a new leader, it
// subscribes again, under new IDs and with that leader alone, so no entry is missed or repeated.
//
// Each tab also holds a lock of its own, whose release tells the leader that the tab is gone. A visible tab takes over
// from a leader that does not answer, as when a phone has suspended it.
//
// Web Locks need HTTPS or localhost. Without them, each tab runs its own stream while it is visible.
import { randomId } from "./request.js";
import { advance, Stream } from "./stream.js";
const PING_MS = 3000;
const { navigator, document } = globalThis;
const forever = () => new Promise(() => { });
export class Tabs {
    #id = randomId();
    #locks = document && navigator?.locks;
    #stream;
    #subscribers = new Map();
    /** The tabs whose end this one waits for. */
    #followers = new Set([this.#id]);
    #channel;
    #candidacy = new AbortController();
    /** Set while this tab leads. */
    #term;
    /** The latest announcement. */
    #leader;
    #answered = true;
    #sequence = 0;
    constructor(name, session) {
        this.#stream = new Stream(session, (event) => this.#send({ to: event.id.split(":")[0], event }));
        const runAlone = () => {
            const adjust = () => (document?.hidden ? this.#resign() : this.#lead());
            document?.addEventListener("visibilitychange", adjust);
            adjust();
        };
        const sharing = this.#locks?.request(this.#id, {}, () => {
            this.#channel = new BroadcastChannel(name);
            this.#channel.onmessage = (event) => this.#receive(event.data);
            this.#campaign(name, false);
            this.#send({ ping: true });
            setInterval(() => {
                if (document?.hidden)
                    return;
                if (!this.#answered)
                    this.#campaign(name, true);
                this.#answered = false;
                this.#send({ ping: true });
            }, PING_MS);
            return forever();
        });
        // A browser that blocks storage also refuses locks.
        if (sharing)
            sharing.catch(runAlone);
        else
            runAlone();
    }
    /** Delivers events, and advances `subscription`, until the returned function is called. */
    subscribe(subscription, deliver) {
        subscription.id = `${this.#id}:${this.#sequence++}:`;
        this.#subscribers.set(subscription.id, { subscription, deliver });
        if (this.#leader)
            this.#send({ to: this.#leader.from, add: subscription });
        return () => this.#unsubscribe(subscription);
    }
    #unsubscribe({ id }) {
        this.#subscribers.delete(id);
        this.#send({ remove: id });
    }
    #campaign(name, steal) {
        this.#candidacy.abort();
        this.#candidacy = new AbortController();
        const { signal } = this.#candidacy;
        const holding = this.#locks?.request(name, steal ? { steal } : { signal }, () => {
            if (signal.aborted)
                return undefined; // the lock was stolen before it arrived
            this.#lead();
            return forever();
        });
        holding?.catch((error) => {
            if (signal.aborted || error.name !== "AbortError")
                return;
            this.#resign();
            this.#campaign(name, false);
        });
    }
    #lead() {
        this.#term = randomId();
        this.#send({ term: this.#term });
    }
    #resign() {
        this.#term = undefined;
        this.#stream.remove("");
        this.#send({ ping: true }); // this tab's last announcement may have overtaken its successor's
    }
    #send(content) {
        const message = { ...content, from: this.#id };
        if (message.to !== this.#id)
            this.#channel?.postMessage(message);
        this.#receive(message);
    }
    #receive(message) {
        const { from, to = this.#id, ping, term, add, remove, event } = message;
        if (to !== this.#id)
            return;
        if (term)
            this.#follow(message);
        const subscriber = event && this.#subscribers.get(event.id);
        if (subscriber) {
            advance(subscriber.subscription, event);
            subscriber.deliver(event);
        }
        if (!this.#term)
            return;
        if (ping)
            this.#send({ term: this.#term });
        if (remove)
            this.#stream.remove(remove);
        if (add)
            this.#stream.add(add);
        if (!add || this.#followers.has(from))
            return;
        this.#followers.add(from);
        void this.#locks?.request(from, {}, () => {
            this.#followers.delete(from);
            this.#stream.remove(`${from}:`);
        });
    }
    #follow(announcement) {
        this.#answered = true;
        if (announcement.term === this.#leader?.term)
            return;
        this.#leader = announcement;
        for (const { subscription, deliver } of [...this.#subscribers.values()]) {
            this.#unsubscribe(subscription);
            this.subscribe(subscription, deliver);
        }
    }
}
