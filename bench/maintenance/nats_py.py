"""Runs one worker, watch or uploader with nats.py and its default options. other_clients.go starts it and describes its input and output."""

import asyncio
import base64
import io
import logging
import os
import sys

import nats
from nats.js.api import ObjectMeta, ObjectMetaOptions

PIECE_BYTES = 4096
RETRY_SECONDS = 0.15


def report(line):
    print(line, flush=True)


def text_of(failure):
    return (str(failure) or type(failure).__name__).splitlines()[0]


async def work(js, durable):
    jobs = await js.pull_subscribe_bind(durable, "JOBS")
    while True:
        try:
            for job in await jobs.fetch():
                report(f"got {job.metadata.sequence.stream} {job.data.decode()}")
                await job.ack()
        except asyncio.TimeoutError:
            pass  # This is how the client reports a fetch that ended without a job. A stall still shows as a pause.
        except nats.errors.Error as failure:
            report(f"error {text_of(failure)}")
            await asyncio.sleep(RETRY_SECONDS)


async def watch(js, keys):
    bucket = await js.key_value("STATE")
    async for entry in await bucket.watch(keys):
        if entry is not None:
            report(f"got {entry.revision} {entry.value.decode()}")
    report("error the watch has ended")


async def upload(files, name, content):
    meta = ObjectMeta(name=name, options=ObjectMetaOptions(max_chunk_size=PIECE_BYTES))
    try:
        await files.put(name, io.BytesIO(content), meta)
        report("stored")
    except (nats.errors.Error, asyncio.TimeoutError) as failure:
        report(f"failed {text_of(failure)}")


async def main(role, url, argument):
    logging.disable()  # The client logs a stack trace for each lost connection.
    js = (await nats.connect(url)).jetstream()
    files = await js.object_store(argument) if role == "upload" else None
    report("ready")
    tasks = []  # The event loop keeps only weak references to tasks.
    while line := await asyncio.to_thread(sys.stdin.readline):
        if files is None:
            tasks.append(asyncio.create_task((work if role == "work" else watch)(js, argument)))
        else:
            _, name, content = line.split()
            await upload(files, name, base64.b64decode(content))
    os._exit(0)


asyncio.run(main(*sys.argv[1:]))
