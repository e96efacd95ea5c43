// The script of the page. All text goes in through textContent, so a bidder's name cannot become markup.

import { connect, type Entity, LogReplacedError, NotDoneError, RefusedError } from "@droverhq/drover/browser";
import type { AcceptedBid, auction, View } from "./auction.ts";
import { catalog, type Listing } from "./catalog.ts";

const EARLIER_BIDS = 50;
const drover = connect("/drover");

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
  readonly #lot: Entity<typeof auction>;
  readonly #amount = find<HTMLInputElement>("input", this.element);
  /** By position. */
  readonly #bids = new Map<number, AcceptedBid>();
  #view: View | undefined;

  constructor({ id, title, description }: Listing) {
    this.#lot = drover.entity("auction", id);
    this.element.setAttribute("aria-label", title);
    find<HTMLImageElement>("img", this.element).src = `/${id}.svg`;
    this.#write("h2", title);
    this.#write(".description", description);
    find("form", this.element).addEventListener("submit", (event) => {
      event.preventDefault();
      if (!nameField.reportValidity()) return;
      void this.#report(this.#lot.ask("bid", { bidder: nameField.value, amount: this.#amount.valueAsNumber }));
    });
    find(".again", this.element).addEventListener("click", () => this.#report(this.#lot.ask("offerAgain")));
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

  async watch(): Promise<void> {
    for await (const view of this.#lot.watch("view", {}, { onDisconnect: () => showConnection(false) })) {
      if (!this.#view) void this.#followBids(view.since - 1 + Math.max(0, view.count - EARLIER_BIDS));
      this.show(view);
      showConnection(true);
    }
  }

  async #followBids(after: number): Promise<void> {
    try {
      for await (const { position, value } of this.#lot.follow<AcceptedBid>({ after })) {
        this.#bids.set(position, value);
        this.#showBids();
      }
    } catch (error) {
      if (!(error instanceof LogReplacedError)) throw error;
      location.reload(); // after a restore, the bids differ
    }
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

  async #report(ask: Promise<unknown>): Promise<void> {
    this.#write(".error", "");
    try {
      await ask;
    } catch (error) {
      if (error instanceof RefusedError) this.#write(".error", error.message);
      else if (error instanceof NotDoneError && error.problem?.status === 401)
        this.#write(".error", "That did not go through. Reload the page."); // the browser's address has changed
      else if (error instanceof NotDoneError) this.#write(".error", "That did not go through. Try again.");
      else this.#write(".error", "That may have gone through. Check the list of bids.");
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

for (const listing of catalog) {
  const card = new Card(listing);
  find("#lots").append(card.element);
  void card.watch();
  setInterval(() => card.tick(), 250);
}

// The lots count down by the server's clock.
clockOffset = (await (await fetch("/now")).json()) - Date.now();
