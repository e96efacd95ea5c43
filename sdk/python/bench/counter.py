"""The counter for benchmarks. Run it with python3; it needs no installation."""

import sys
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from drover import Service, Turn


@dataclass
class Counter:
    value: int = 0


service = Service("counter", Counter)


@service.command
def add(counter: Counter, turn: Turn, n: int) -> int:
    counter.value += n
    return counter.value


@service.read
def get(counter: Counter) -> int:
    return counter.value


if __name__ == "__main__":
    service.serve()
