//! A shopping cart that is deleted 30 minutes after its last change.

use std::collections::BTreeMap;
use std::time::Duration;

use drover_service::{export, record, Error, Result, Service, Turn};

const LIFETIME: Duration = Duration::from_secs(30 * 60);

type Items = BTreeMap<String, i64>;

record! {
    #[derive(Clone, Debug, Default, PartialEq)]
    struct Cart {
        items: Items,
    }

    struct Add {
        item: String,
        count: i64,
    }

    struct Remove {
        item: String,
    }
}

fn add(cart: &mut Cart, add: Add, turn: &mut Turn) -> Result<Items> {
    if add.count < 1 {
        return Err(Error::refused("bad-count", "the count must be at least 1"));
    }
    *cart.items.entry(add.item).or_default() += add.count;
    turn.alarm_after("expire", LIFETIME, ());
    Ok(cart.items.clone())
}

fn remove(cart: &mut Cart, remove: Remove, turn: &mut Turn) -> Result<Items> {
    if cart.items.remove(&remove.item).is_none() {
        return Err(Error::refused("not-in-cart", "the item is not in the cart"));
    }
    turn.alarm_after("expire", LIFETIME, ());
    Ok(cart.items.clone())
}

fn checkout(cart: &mut Cart, _: (), turn: &mut Turn) -> Result<Items> {
    if cart.items.is_empty() {
        return Err(Error::refused("empty", "the cart is empty"));
    }
    turn.delete();
    Ok(cart.items.clone())
}

fn expire(_: &mut Cart, _: (), turn: &mut Turn) -> Result<()> {
    turn.delete();
    Ok(())
}

fn service() -> Service<Cart> {
    Service::new("__NAME__")
        .release(env!("CARGO_PKG_VERSION"))
        .command("add", add)
        .command("remove", remove)
        .read("items", |cart, (), _| Ok(cart.items.clone()))
        .command("checkout", checkout)
        .alarm("expire", expire)
}

export!(service);

#[cfg(test)]
mod tests;
