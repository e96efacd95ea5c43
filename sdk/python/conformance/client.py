"""The client that sdk/conformance drives. Its README has the format of the lines."""

import json
import operator
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from drover import Client, DroverError, LogReplaced, Overloaded, Unavailable, UnknownOutcome


def run(client: Client, op: str, id: str, timeout: float) -> object:
    if op == "add":
        return client.ask("counter", id, "add", 1, timeout=timeout)
    if op == "burst":
        with ThreadPoolExecutor(20) as threads:
            return list(threads.map(lambda _: run(client, "add", id, timeout), range(20)))
    if op == "mixed":
        with ThreadPoolExecutor(20) as threads:
            return list(threads.map(lambda call: run(client, "add", *call), [(id, timeout), ("other", 30)] * 10))
    if op == "other":
        with ThreadPoolExecutor(20) as threads:
            return list(threads.map(lambda _: client.ask("other", "a", "add", 1, timeout=timeout), range(20)))
    if op == "route":
        return client.ask_router(id, {"page": 1}, timeout=timeout)
    if op == "route-tell":
        client.tell_router(id, {"page": 1}, timeout=timeout)
        return None
    if op == "page":
        page = client.read_log("counter", id, before="end", limit=2, timeout=timeout)
        return {**page._asdict(), "entries": [entry._asdict() for entry in page.entries]}
    if op == "wait":
        return client.ask_and_wait("counter", id, "add", 1, until=operator.eq, timeout=timeout)._asdict()
    if op == "find":
        found: list[object] = []
        query = {"equal": [id, None], "from_": 0, "prefix": id, "on_outdated": lambda: found.append("outdated")}
        found.extend(match._asdict() for match in client.find("counter", "value", **query))
        found.append(client.count("counter", "value", **query))
        return found
    if op == "resume":
        page = client.read_log("counter", id, after=client.read_log("counter", id).cursor)
        return next(client.follow("counter", id, after=page.cursor)).cursor
    seen: list[int] = []
    if op == "edits":
        next(client.follow("counter", id, on_edited=seen.append))
        return seen
    for entry in client.follow("counter", id, after="end", on_trimmed=lambda first: seen.append(-first)):
        seen.append(entry.position)
        if entry.value == "end":
            break
    return seen


def call(client: Client, op: str, id: str, timeout: int) -> str:
    try:
        return json.dumps(run(client, op, id, timeout / 1000), separators=(",", ":"))
    except UnknownOutcome:
        return "unknown"
    except Overloaded:
        return "overloaded"
    except LogReplaced:
        return "replaced"
    except DroverError as error:
        return "unavailable" if isinstance(error, Unavailable) else "rejected"


with Client(sys.argv[1:]) as client:
    for line in sys.stdin.buffer:
        print(call(client, **json.loads(line)), flush=True)
