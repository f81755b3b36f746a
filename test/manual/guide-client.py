"""Acts as the service, the worker and the browser of the deployment guide, with nats-py.

It runs in the rehearsal's directory, with the variables of site.sh. WebSocket needs aiohttp.
"""

import asyncio
import os
import ssl
import sys
from pathlib import Path

import nats
import nats.micro
from nats.errors import NoRespondersError


async def connect(user, variable):
    return await nats.connect(
        os.environ[variable].split(","),
        user=user,
        password=Path("passwords", user).read_text().strip(),
        tls=ssl.create_default_context(cafile=os.environ["NATS_CA"]),
        inbox_prefix=f"_INBOX.{user}",
    )


async def serve(client):
    async def accept(request):
        name = request.data.decode()
        await client.jetstream().publish(f"jobs.{name}", request.data, headers={"Nats-Msg-Id": name})
        await request.respond(b"accepted")

    service = await nats.micro.add_service(client, name="jobs", version="1.0.0")
    await service.add_group(name="api").add_endpoint(name="submit", handler=accept)


async def submit(client, name):
    while True:
        try:
            return await client.request("api.submit", name.encode(), timeout=10)
        except NoRespondersError:
            # The browser's server does not know of the service's subscription yet.
            await asyncio.sleep(0.01)


async def work(client, name):
    """Takes jobs until it has finished the named one."""
    status = await client.jetstream().key_value("status")
    jobs = await client.jetstream().pull_subscribe_bind("workers", stream="JOBS")
    finished = None
    while finished != name:
        [job] = await jobs.fetch(1, timeout=30)
        finished = job.data.decode()
        await status.put(finished, b"done")
        await job.ack_sync(timeout=10)


async def main(name):
    service = await connect("service", "NATS_URL")
    worker = await connect("worker", "NATS_URL")
    browser = await connect("browser", "WEBSOCKET_URL")
    await serve(service)
    watch = await (await browser.jetstream().key_value("status")).watch(name)
    await submit(browser, name)
    await work(worker, name)
    # None marks the end of the bucket's initial values.
    while (entry := await watch.updates(timeout=30)) is None:
        pass
    await watch.stop()
    print(f"Job {entry.key} is {entry.value.decode()}")
    for client in (service, worker, browser):
        await client.close()


asyncio.run(asyncio.wait_for(main(sys.argv[1]), 60))
