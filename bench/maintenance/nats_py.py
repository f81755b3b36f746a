"""Reads and uploads with nats.py and its default options. other_clients.go starts it and describes its input and output."""

import asyncio
import base64
import io
import logging
import os
import sys

import nats
from nats.js.api import ObjectMeta, ObjectMetaOptions

PIECE_BYTES = 4096
RETRY_SECONDS = 0.25
FETCH_OPTIONS = {"fetch": {}, "pinned": {}, "batch": {"batch": 10}, "endless": {"timeout": None}}

stores = {}


def report(line):
    print(line, flush=True)


def text_of(failure):
    return (str(failure) or type(failure).__name__).splitlines()[0]


async def read(client, way, url, durable, subject):
    async def show(job):  # The library acknowledges after a callback.
        report(f"{client} got {job.metadata.sequence.stream} {job.data.decode()}")

    async def work(take):
        while True:
            try:
                taken = await take()
                for job in taken if isinstance(taken, list) else [taken]:
                    await show(job)
                    await job.ack()
            except asyncio.TimeoutError:
                pass  # This is how the client reports a fetch that ended without a job. A stall still shows as a pause.
            except nats.errors.Error as failure:
                report(f"{client} error {text_of(failure)}")
                await asyncio.sleep(RETRY_SECONDS)

    js = (await nats.connect(url)).jetstream()
    if way in FETCH_OPTIONS:
        jobs = await js.pull_subscribe_bind(durable, "JOBS", **({"priority_group": "workers"} if way == "pinned" else {}))
        await work(lambda: jobs.fetch(**FETCH_OPTIONS[way]))
    elif way == "watch":
        async for entry in await (await js.key_value("STATE")).watch(subject):
            if entry is not None:
                report(f"{client} got {entry.revision} {entry.value.decode()}")
        report(f"{client} error the watch has ended")
    elif way == "ordered-push":
        await js.subscribe(subject, cb=show, ordered_consumer=True)
    elif way == "push-sync":
        await work((await js.subscribe(subject, durable=durable)).next_msg)
    else:
        await js.subscribe_bind("JOBS", (await js.consumer_info("JOBS", durable)).config, durable, cb=show)


async def upload(client, _, url, name, content):
    if client not in stores:
        stores[client] = await (await nats.connect(url)).jetstream().object_store("FILES")
    meta = ObjectMeta(name=name, options=ObjectMetaOptions(max_chunk_size=PIECE_BYTES))
    await stores[client].put(name, io.BytesIO(base64.b64decode(content)), meta)
    report(f"{client} stored")


async def run(client, way, *arguments):
    try:
        await (upload if way == "put" else read)(client, way, *arguments)
    except Exception as failure:
        report(f"{client} error {text_of(failure)}")


async def main():
    logging.disable()  # The client logs a stack trace for each lost connection.
    report("ready")
    tasks = []  # The event loop keeps only weak references to tasks.
    while line := await asyncio.to_thread(sys.stdin.readline):
        tasks.append(asyncio.create_task(run(*line.split())))
    os._exit(0)


asyncio.run(main())
