"""A shop whose orders move stock and money with Sends. One service serves the types order, stock and account."""

from dataclasses import dataclass

from drover import Effect, Refused, Service, Turn

PRICE = 7


@dataclass
class State:
    amount: int = 0
    status: str = ""
    buyer: str = ""
    item: str = ""


service = Service("shop", State)


@service.command
def put(state: State, turn: Turn, n: int) -> None:
    state.amount += n


@service.command
def take(state: State, turn: Turn, n: int) -> None:
    if state.amount < n:
        raise Refused("short", "there is not enough")
    state.amount -= n


@service.read
def show(state: State) -> dict[str, int | str]:
    return {"amount": state.amount, "status": state.status}


@service.command
def place(order: State, turn: Turn, *, buyer: str, item: str) -> None:
    if order.status:
        raise Refused("twice", "the order was placed before")
    order.status, order.buyer, order.item = "open", buyer, item
    turn.set_alarm("begin", turn.now_ms + 50)


@service.alarm
def begin(order: State, turn: Turn) -> None:
    turn.send("stock", order.item, "take", 1, then="reserved")


@service.answer
def reserved(order: State, turn: Turn, answer: None | Refused) -> None:
    if isinstance(answer, Refused):
        order.status = "sold out"
    else:
        turn.send("account", order.buyer, "take", PRICE, then="paid")


@service.answer
def paid(order: State, turn: Turn, answer: None | Refused) -> None:
    if isinstance(answer, Refused):
        turn.send("stock", order.item, "put", 1, then="returned")
    else:
        turn.send("account", "shop", "put", PRICE, then="credited")


@service.answer
def returned(order: State, turn: Turn, answer: None | Refused) -> None:
    order.status = "unpaid"


@service.answer
def credited(order: State, turn: Turn, answer: None | Refused) -> None:
    turn.effect("ship", order.item, then="shipped")


@service.effect
def ship(effect: Effect, item: str) -> None:
    pass


@service.answer
def shipped(order: State, turn: Turn, answer: None | Refused) -> None:
    order.status = "shipped"


if __name__ == "__main__":
    service.serve()
