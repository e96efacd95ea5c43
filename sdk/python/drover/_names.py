"""The shards of named types, as a client puts and lists them."""

from typing import Any, NamedTuple


class NamedShard(NamedTuple):
    """A shard of a type with `worker.named`. `require` is a selector that its worker must match."""

    name: str
    data: Any = None
    require: str = ""


class ShardStatus(NamedTuple):
    """A named shard with its placement. `data` is None if the token may not edit."""

    name: str
    data: Any = None
    require: str = ""
    state: str = ""  # running, starting, moving, stopping, waiting or paused
    paused: bool = False  # it may still be stopping
    owner: str = ""  # the name of its worker, if it has one
    failure: str = ""  # the latest, if it is failing


def status_of(view: dict[str, Any]) -> ShardStatus:
    return ShardStatus(**{field: view[field] for field in ShardStatus._fields if field in view})
