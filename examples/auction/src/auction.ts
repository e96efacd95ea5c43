// The service. Each lot is one entity, so its bids are decided one at a time, and its closing survives any crash.

import { defineService, Refusal, type ReplyOf, validated } from "@droverhq/drover";

export interface Terms {
  /** In euros, as are all amounts. */
  startingBid: number;
  increment: number;
  /** The clock starts with the first bid. */
  durationMs: number;
  /** Each later bid leaves at least this much time, so that nobody wins by bidding in the last moment. */
  extensionMs: number;
}

interface Bid {
  bidder: string;
  amount: number;
}

/** An entry of a lot's log. */
export interface AcceptedBid extends Bid {
  extended: boolean;
}

interface Lot {
  terms: Terms | null;
  highest: Bid | null;
  /** The position in the log at which the bids of this sale begin. */
  since: number;
  count: number;
  endsAt: number | null;
  sold: boolean;
}

const MAX_AMOUNT = 1_000_000;

const newLot = (): Lot => ({ terms: null, highest: null, since: 1, count: 0, endsAt: null, sold: false });

function minimumBid({ terms, highest }: Readonly<Lot>): number {
  if (!terms) return 0;
  return highest ? highest.amount + terms.increment : terms.startingBid;
}

/** It refuses instead of throwing BadMessage, because the texts are for visitors. */
function parseBid(message: unknown): Bid {
  const { bidder, amount } = Object(message);
  if (typeof bidder !== "string" || !/^\P{Cc}{1,24}$/u.test(bidder.trim())) {
    throw new Refusal("bad-name", "Enter a name of up to 24 characters.");
  }
  if (!Number.isInteger(amount) || amount < 1 || amount > MAX_AMOUNT) {
    throw new Refusal("bad-amount", "Bid a whole number of euros, up to a million.");
  }
  return { bidder: bidder.trim(), amount };
}

export const auction = defineService({
  name: "auction",
  state: newLot,
  version: 2,
  upgrade: ({ bids, ...lot }: Lot & { bids: Bid[] }) => ({ ...lot, highest: bids[0] ?? null, since: 1 }),

  commands: {
    /** Offers a new or sold lot. It leaves a running auction alone. */
    offer(turn, terms: Terms) {
      if (turn.state.terms && !turn.state.sold) return;
      turn.state = { ...newLot(), terms, since: turn.nextPosition };
    },

    /** Offers a sold lot on its old terms. Pages may send this, but no terms of their own. */
    offerAgain(turn) {
      if (turn.state.sold) turn.state = { ...newLot(), terms: turn.state.terms, since: turn.nextPosition };
    },

    bid: validated(parseBid, (turn, bid) => {
      const lot = turn.state;
      if (!lot.terms) throw new Refusal("not-offered", "This lot is not on offer.");
      // The time decides, because the alarm may run a moment late.
      if (lot.sold || turn.now >= (lot.endsAt ?? Infinity)) throw new Refusal("closed", "Bidding has closed.");
      if (bid.amount < minimumBid(lot)) {
        const reason = lot.highest ? `${lot.highest.bidder} has bid €${lot.highest.amount}. ` : "";
        throw new Refusal("too-low", `${reason}Bid at least €${minimumBid(lot)}.`);
      }

      const extended = lot.endsAt !== null && lot.endsAt < turn.now + lot.terms.extensionMs;
      if (extended) lot.endsAt = turn.now + lot.terms.extensionMs;
      lot.endsAt ??= turn.now + lot.terms.durationMs;
      lot.highest = bid;
      turn.append({ ...bid, extended } satisfies AcceptedBid);
      lot.count++;
      turn.setAlarm("close", lot.endsAt);
    }),
  },

  reads: {
    view: ({ state }) => ({ ...state, minimum: minimumBid(state) }),
  },

  alarms: {
    close({ state }) {
      state.sold = true;
    },
  },
});

export type View = ReplyOf<typeof auction, "view">;
