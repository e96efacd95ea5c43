// The script of the page. All text goes in through textContent, so a bidder's name cannot become markup.

import type { BidEvent, Update } from "./app.ts";
import type { AcceptedBid, View } from "./auction.ts";
import type { Listing } from "./catalog.ts";

function find<E extends Element = HTMLElement>(selector: string, within: ParentNode = document): E {
  const element = within.querySelector<E>(selector);
  if (!element) throw new Error(`the page has no ${selector}`);
  return element;
}

function fromTemplate(selector: string): HTMLElement {
  return find("*", find<HTMLTemplateElement>(selector).content).cloneNode(true) as HTMLElement;
}

const euros = (amount: number) => `€${amount.toLocaleString("en")}`;
const nameField = find<HTMLInputElement>("#name");
let clockOffset = 0;

class Card {
  readonly element = fromTemplate("#lot");
  readonly #id: string;
  readonly #amount = find<HTMLInputElement>("input", this.element);
  /** By position. */
  readonly #bids = new Map<number, AcceptedBid>();
  #view: View | undefined;

  constructor({ id, title, description }: Listing) {
    this.#id = id;
    this.element.setAttribute("aria-label", title);
    find<HTMLImageElement>("img", this.element).src = `/${id}.svg`;
    this.#write("h2", title);
    this.#write(".description", description);
    find("form", this.element).addEventListener("submit", (event) => {
      event.preventDefault();
      if (!nameField.reportValidity()) return;
      void this.#post("bid", { bidder: nameField.value, amount: this.#amount.valueAsNumber });
    });
    find(".again", this.element).addEventListener("click", () => this.#post("offer", {}));
  }

  show(view: View): void {
    const before = this.#view;
    this.#view = view;
    // The field follows the minimum. It keeps what the visitor is typing, and a higher bid that they have prepared.
    const typed = this.#amount.valueAsNumber;
    const inUse = document.activeElement === this.#amount || typed > view.minimum;
    if (typed === before?.minimum || !inUse) this.#amount.valueAsNumber = view.minimum;
    if (view.sold !== before?.sold) this.#write(".error", "");

    const { highest } = view;
    this.element.classList.toggle("sold", view.sold);
    this.#write(".price", euros(highest?.amount ?? view.minimum));
    this.#write(".caption", highest ? `${view.count} ${view.count === 1 ? "bid" : "bids"}` : "Starting bid");
    if (before && view.count > before.count) find(".price", this.element).animate({ opacity: [0.2, 1] }, 400);
    this.#showBids();
    this.tick();
  }

  add(position: number, bid: AcceptedBid): void {
    this.#bids.set(position, bid);
    this.#showBids();
  }

  /** Each connection sends the bids again, and after a restore they differ. */
  forgetBids(): void {
    this.#bids.clear();
  }

  #showBids(): void {
    const view = this.#view;
    if (!view) return;
    for (const position of this.#bids.keys()) if (position < view.since) this.#bids.delete(position);
    const bids = [...this.#bids.values()].reverse();
    const [standing, text] = describeStanding(view, bids, nameField.value.trim());
    this.element.dataset.standing = standing;
    this.#write(".standing", text);
    const rows = bids.map(({ bidder, amount, extended }) => {
      const row = fromTemplate("#bid");
      find("bdi", row).textContent = bidder;
      find("small", row).textContent = extended ? "time extended" : "";
      find("span", row).textContent = euros(amount);
      return row;
    });
    find("ol", this.element).replaceChildren(...rows);
  }

  tick(): void {
    if (!this.#view?.terms) return;
    const { endsAt, sold, terms } = this.#view;
    const left = sold ? 0 : endsAt === null ? terms.durationMs : Math.max(0, endsAt - Date.now() - clockOffset);
    const seconds = Math.ceil(left / 1000);
    this.#write(".clock", sold ? "Sold" : `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`);
    this.element.classList.toggle("closing", endsAt !== null && !sold && left < terms.extensionMs);
    find(".bar", this.element).style.scale = `${Math.min(1, left / terms.durationMs)} 1`;
  }

  async #post(action: string, body: object): Promise<void> {
    this.#write(".error", "");
    const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
    try {
      const response = await fetch(`/lots/${this.#id}/${action}`, request);
      if (!response.ok) this.#write(".error", await response.text());
    } catch {
      this.#write(".error", "The connection has failed. Check the list of bids.");
    }
  }

  #write(selector: string, text: string): void {
    find(selector, this.element).textContent = text;
  }
}

function describeStanding({ highest, sold }: View, bids: AcceptedBid[], me: string): [standing: string, text: string] {
  if (!highest) return ["none", "The first bid starts the clock"];
  if (highest.bidder === me) return ["ahead", sold ? "You have won this lot" : "You are the highest bidder"];
  if (sold) return ["none", `Sold to ${highest.bidder}`];
  if (bids.some(({ bidder }) => bidder === me)) return ["behind", "You have been outbid"];
  return ["none", `${highest.bidder} is the highest bidder`];
}

function showConnection(live: boolean): void {
  find("#connection").textContent = live ? "Live" : "Reconnecting…";
  find("#connection").classList.toggle("live", live);
}

nameField.value = sessionStorage.getItem("name") ?? `Paddle ${100 + Math.floor(Math.random() * 900)}`;
const rememberName = () => sessionStorage.setItem("name", nameField.value);
nameField.addEventListener("input", rememberName);
rememberName();

const cards = new Map<string, Card>();

function connect(): void {
  const events = new EventSource("/events");
  events.addEventListener("catalog", ({ data }) => {
    for (const card of cards.values()) card.forgetBids();
    for (const listing of JSON.parse(data) as Listing[]) {
      if (cards.has(listing.id)) continue;
      const card = new Card(listing);
      cards.set(listing.id, card);
      find("#lots").append(card.element);
    }
  });
  events.addEventListener("lot", ({ data }) => {
    const { id, view, now } = JSON.parse(data) as Update;
    clockOffset = now - Date.now();
    cards.get(id)?.show(view);
    showConnection(true);
  });
  events.addEventListener("bid", ({ data }) => {
    const { id, position, value } = JSON.parse(data) as BidEvent;
    cards.get(id)?.add(position, value);
  });
  events.addEventListener("offline", () => showConnection(false));
  events.addEventListener("error", () => {
    showConnection(false);
    // The browser reconnects by itself, except after an error status, such as a proxy's 502.
    if (events.readyState === EventSource.CLOSED) setTimeout(connect, 1000 + 2000 * Math.random());
  });
}

connect();
setInterval(() => {
  for (const card of cards.values()) card.tick();
}, 250);
