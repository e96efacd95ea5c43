"""A worker process as worker_process_test.go describes it, in Python. Its argument is "threads" or "asyncio"."""

import asyncio
import json
import os
import struct
import sys
import threading
import time

import drover

order = json.loads(os.environ["DROVER_E2E_WORKER"])
records = os.open(order["Records"], os.O_WRONLY)
lock = threading.Lock()
holds: list[drover.Shard] = []


def write(word: int, *values: int) -> None:
    os.pwrite(records, struct.pack(f"={len(values)}q", *values), 8 * word)


def begin(shard: drover.Shard) -> None:
    with lock:
        before = time.monotonic_ns()
        if shard.held:
            write(2 + 5 * len(holds), shard.id, shard.epoch, 0, time.monotonic_ns(), before)
            holds.append(shard)
            write(1, len(holds))


def confirm() -> None:
    with lock:
        before = time.monotonic_ns()
        for index, shard in enumerate(holds):
            if shard.held:
                write(2 + 5 * index + 4, before)


def poll() -> None:
    while True:
        confirm()
        write(0, worker.shard_of("") is not None)
        time.sleep(0.02)


def in_thread(shard: drover.Shard) -> None:
    begin(shard)
    shard.wait()
    time.sleep(shard.id % 4 * 0.03)  # a successor that does not wait for this is seen
    confirm()


async def in_task(shard: drover.Shard) -> None:
    begin(shard)
    try:
        await asyncio.Future()
    finally:
        await asyncio.sleep(shard.id % 4 * 0.03)
        confirm()


handle = {"threads": in_thread, "asyncio": in_task}[sys.argv[1]]
access = {"token": order["Token"] or None, "ca_file": order["CAFile"]}
worker = drover.Worker(order["Addresses"], "poller", order["Names"][0], handle, **access)
threading.Thread(target=poll, daemon=True).start()
try:
    worker.run()
except drover.Replaced:
    sys.exit(3)
with drover.Client(order["Addresses"], **access) as client:  # after a graceful stop, clients find the successor
    while (owner := client.owner("poller", "key", refresh=True)).name == order["Names"][0]:
        pass
    assert owner.shard == worker.shard_of("key"), owner
