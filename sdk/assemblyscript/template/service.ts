// A shopping cart that is deleted 30 minutes after its last change.

import { Fields, Json, Service, serve } from "./drover";

export * from "./drover/exports";

const LIFETIME: i64 = 30 * 60 * 1000;

class Cart {
  items: Map<string, i64> = new Map();

  fields(f: Fields): void {
    this.items = f.field("items", this.items);
  }
}

class Add {
  item: string = "";
  count: i32 = 0;

  fields(f: Fields): void {
    this.item = f.field("item", this.item);
    this.count = f.field("count", this.count);
  }
}

class Remove {
  item: string = "";

  fields(f: Fields): void {
    this.item = f.field("item", this.item);
  }
}

const service = new Service<Cart>("__NAME__", "1");

service.command<Add>("add", (cart, add, turn) => {
  if (add.count < 1) return turn.refuse("bad-count", "the count must be at least 1");
  cart.items.set(add.item, (cart.items.has(add.item) ? cart.items.get(add.item) : 0) + add.count);
  turn.setAlarm("expire", turn.now + LIFETIME, Json.null());
  return turn.reply(cart.items);
});

service.command<Remove>("remove", (cart, remove, turn) => {
  if (!cart.items.delete(remove.item)) return turn.refuse("not-in-cart", "the item is not in the cart");
  turn.setAlarm("expire", turn.now + LIFETIME, Json.null());
  return turn.reply(cart.items);
});

service.read<Json>("items", (cart, _, turn) => turn.reply(cart.items));

service.command<Json>("checkout", (cart, _, turn) => {
  if (cart.items.size === 0) return turn.refuse("empty", "the cart is empty");
  turn.delete();
  return turn.reply(cart.items);
});

service.alarm<Json>("expire", (_cart, _, turn) => {
  turn.delete();
  return turn.done();
});

serve(service);
