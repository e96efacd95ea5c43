"""A shopping cart. Each ID is one durable entity: the node stores its state, and runs its commands one at a time."""

from dataclasses import dataclass, field
from datetime import timedelta

from drover import Refused, Service, Turn

EXPIRY = timedelta(minutes=30)


@dataclass
class Cart:
    items: dict[str, int] = field(default_factory=dict)


service = Service("__NAME__", Cart)


@service.command
def add(cart: Cart, turn: Turn, *, item: str, count: int) -> dict[str, int]:
    if count < 1:
        raise Refused("bad-count", "the count must be at least 1")
    cart.items[item] = cart.items.get(item, 0) + count
    turn.set_alarm("expire", EXPIRY)
    return cart.items


@service.command
def remove(cart: Cart, turn: Turn, *, item: str) -> dict[str, int]:
    if item not in cart.items:
        raise Refused("not-in-cart", "the item is not in the cart")
    del cart.items[item]
    turn.set_alarm("expire", EXPIRY)
    return cart.items


@service.read
def items(cart: Cart) -> dict[str, int]:
    return cart.items


@service.command
def checkout(cart: Cart, turn: Turn) -> dict[str, int]:
    if not cart.items:
        raise Refused("empty", "the cart is empty")
    turn.delete()
    return cart.items


@service.alarm
def expire(cart: Cart, turn: Turn) -> None:
    turn.delete()


if __name__ == "__main__":
    service.serve()
