"""A service whose effects take 1 to 20 s, and print a line whenever they start. The argument is its state version."""

import asyncio
import os
import sys
from dataclasses import dataclass
from typing import Any

from drover import Effect, Refused, Service, Turn


@dataclass
class Jobs:
    finished: int = 0


version = int(sys.argv[1])
service = Service("job", Jobs, version=version)

if version == 2:

    @service.upgrade(1)
    def upgrade(old: Any) -> Any:
        return old


@service.command
def start(state: Jobs, turn: Turn, number: int) -> None:
    turn.effect("work", number, then="worked")


@service.effect
async def work(effect: Effect, number: int) -> int:
    os.write(1, f"effect {number}\n".encode())  # print may write in parts, between which another thread logs
    await asyncio.sleep(1 + number % 20)
    return 1


@service.answer
def worked(state: Jobs, turn: Turn, count: int | Refused) -> None:
    if not isinstance(count, Refused):
        state.finished += count


@service.read
def finished(state: Jobs) -> int:
    return state.finished


service.serve()
