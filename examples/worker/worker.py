"""Processes jobs until it receives SIGINT or SIGTERM. demo.mjs creates the stream and consumer."""

import asyncio
import json
import os
import signal

import nats
from nats.js.errors import ServiceUnavailableError


async def handle(subject, job, attempt):
    """Replace this with your work. A job can be delivered twice, so make it safe to repeat."""
    if attempt <= job.get("failures", 0):
        raise RuntimeError("service unavailable")
    print(f"{subject}: {job['task']} done", flush=True)


async def process(message):
    try:
        job = json.loads(message.data)
    except ValueError:
        # A retry cannot succeed, so the job becomes a dead letter immediately.
        await message.term()
        return
    attempt = message.metadata.num_delivered
    try:
        await handle(message.subject, job, attempt)
    except Exception as error:
        print(f"{message.subject}: attempt {attempt} failed: {error}", flush=True)
        await message.nak(delay=0.1 * attempt)
    else:
        await message.ack()


async def main():
    stopping = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stopping.set())

    url = os.environ.get("NATS_URL", "nats://127.0.0.1:4222")
    client = await nats.connect(url, max_reconnect_attempts=-1)
    consumer = await client.jetstream().pull_subscribe_bind("workers", stream="JOBS")
    while not stopping.is_set():
        try:
            for message in await consumer.fetch(1, timeout=1):
                await process(message)
        except asyncio.TimeoutError:
            pass  # The queue is empty.
        except ServiceUnavailableError:
            await asyncio.sleep(1)
    await client.flush()
    await client.close()


asyncio.run(main())
