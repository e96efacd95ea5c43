"""The client that sdk/conformance drives. Its README has the format of the lines."""

import json
import operator
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from drover import Client, DroverError, LogReplaced, NamedShard, Overloaded, Unavailable, UnknownOutcome, Worker

settings = {"token": ""}  # by the operation that has set them
getaddrinfo = socket.getaddrinfo


def resolve(host: str, *arguments: Any, **options: Any) -> list[Any]:
    name, _, addresses = settings.get("resolve", "").partition(" ")
    if host != name:
        return getaddrinfo(host, *arguments, **options)
    if addresses == "hang":
        threading.Event().wait()
    if not addresses:
        raise socket.gaierror("no name service")
    return [getaddrinfo(address, *arguments, **options)[0] for address in addresses.split()]


def read_token() -> str:
    if settings["token"] == "fail":
        raise OSError("no token")
    return settings["token"]


def run(client: Client, op: str, id: str, timeout: float) -> object:
    if op in ("resolve", "token", "work"):
        if op == "work" and op not in settings:
            threading.Thread(target=Worker(sys.argv[1:], "poller", "w1", token=read_token).run, daemon=True).start()
        settings[op] = id
        return None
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
    if op == "shard-list":
        return [[s.name, s.data, s.state, s.owner] for s in client.list_shards("camera", prefix=id)]
    if op == "shard-fields":
        shards = (
            NamedShard("keep"),
            NamedShard("clear", None, None, load=None),
            NamedShard("pause", paused=True),
            NamedShard("load", load={"cpu": 0.25, "heap_mb": 0}),
        )
        client.put_shards("camera", *shards, timeout=timeout)
        return None
    if op == "shard-copy":
        client.put_shards("camera", *client.list_shards("camera", prefix=id), timeout=timeout)
        return None
    if op == "shard-large":
        client.put_shards("camera", NamedShard(id, "x" * (32 << 20)), timeout=timeout)
        return None
    if op.startswith("shard-"):
        item = NamedShard(id, {"n": 1}, "gpu") if op == "shard-put" else id
        return getattr(client, op.removeprefix("shard-") + "_shards")("camera", item, timeout=timeout)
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


socket.getaddrinfo = resolve  # type: ignore[assignment]
with Client(sys.argv[1:], token=read_token) as client:
    for line in sys.stdin.buffer:
        print(call(client, **json.loads(line)), flush=True)
