"""Five jobs with four Python clients of etcd, each in the fewest plain lines that its documentation leads to.

A program of its own, because the others live in an environment without backstay:

    python jobs.py backstay|etcd3|aetcd|etcd3gw PORT      lines and calls a second as JSON, then what its watch sees, line by line

The jobs: write a key and read it back; read all below a prefix; add 1 unless another client was faster; work under a lock;
print changes.
"""

import asyncio
import inspect
import json
import sys
import time

SECONDS = 1.5
COUNT = "jobs/count"


class Backstay:
    """Ours."""

    def __init__(self, port):
        from backstay import connect

        self.client = connect(f"127.0.0.1:{port}")

    def write(self, client):
        client.put("jobs/a", "1")
        return client.get("jobs/a").text

    def prefix(self, client):
        return {key: value.text for key, value in client.get(prefix="jobs/").items()}

    def add(self, client):
        from backstay.client import key, put

        count = client.get(COUNT)
        return bool(client.transact(when=[key(COUNT).is_still(count)], then=[put(COUNT, str(int(count) + 1))]))

    def lock(self, client):
        with client.lock("door"):
            client.put("jobs/b", "1")

    def watch(self, client, say):
        for change in client.watch(prefix="events/"):
            say(change.value.text)


class Etcd3:
    """python-etcd3, over gRPC."""

    def __init__(self, port):
        import etcd3

        self.client = etcd3.client("127.0.0.1", port)

    def write(self, client):
        client.put("jobs/a", "1")
        value, _ = client.get("jobs/a")
        return value.decode()

    def prefix(self, client):
        return {meta.key.decode(): value.decode() for value, meta in client.get_prefix("jobs/")}

    def add(self, client):
        of = client.transactions
        value, meta = client.get(COUNT)
        return client.transaction([of.mod(COUNT) == meta.mod_revision], [of.put(COUNT, str(int(value) + 1))], [])[0]

    def lock(self, client):
        with client.lock("door"):
            client.put("jobs/b", "1")

    def watch(self, client, say):
        events, _ = client.watch_prefix("events/")
        for event in events:
            say(event.value.decode())


class Etcd3gw:
    """OpenStack's, over the JSON gateway."""

    def __init__(self, port):
        import etcd3gw

        self.client = etcd3gw.client("127.0.0.1", port)

    def write(self, client):
        client.put("jobs/a", "1")
        return client.get("jobs/a")[0].decode()

    def prefix(self, client):
        return {meta["key"].decode(): value.decode() for value, meta in client.get_prefix("jobs/")}

    def add(self, client):
        (value,) = client.get(COUNT)
        return client.replace(COUNT, value, str(int(value) + 1))

    def lock(self, client):
        with client.lock("door"):
            client.put("jobs/b", "1")

    def watch(self, client, say):
        events, _ = client.watch_prefix("events/")
        for event in events:
            say(event["kv"]["value"].decode())


class Aetcd:
    """For asyncio, over gRPC."""

    def __init__(self, port):
        import aetcd

        self.client = aetcd.Client("127.0.0.1", port)

    async def write(self, client):
        await client.put(b"jobs/a", b"1")
        return (await client.get(b"jobs/a")).value.decode()

    async def prefix(self, client):
        return {pair.key.decode(): pair.value.decode() for pair in await client.get_prefix(b"jobs/")}

    async def add(self, client):
        count = await client.get(COUNT.encode())
        return await client.replace(COUNT.encode(), count.value, b"%d" % (int(count.value) + 1))

    async def lock(self, client):
        async with client.lock(b"door"):
            await client.put(b"jobs/b", b"1")

    async def watch(self, client, say):
        async for event in await client.watch_prefix(b"events/"):
            say(event.kv.value.decode())


CLIENTS = {"backstay": Backstay, "etcd3": Etcd3, "aetcd": Aetcd, "etcd3gw": Etcd3gw}
JOBS = ("write", "prefix", "add", "lock", "watch")


def lines(job):
    """How many lines somebody types: the body without imports and blank lines."""
    body = inspect.getsource(job).splitlines()[1:]
    return len([line for line in body if line.strip() and " import " not in line])


async def main(name, port):
    """Do the jobs, measure, watch."""
    jobs = CLIENTS[name](port)
    client = jobs.client

    async def done(work):
        return await work if inspect.isawaitable(work) else work

    said = {"lines": {job: lines(getattr(jobs, job)) for job in JOBS}, "failed": {}}
    zero = (b"0", COUNT.encode()) if name == "aetcd" else ("0", COUNT)
    await done(client.put(zero[1], zero[0]))
    for job in JOBS[:-1]:
        try:
            found = await done(getattr(jobs, job)(client))
            assert job != "add" or found, "it was not added"
        except Exception as problem:
            said["failed"][job] = f"{type(problem).__name__}: {problem}"[:200]
    key, value = (b"jobs/a", b"x" * 100) if name == "aetcd" else ("jobs/a", "x" * 100)
    for call, work in (("put", lambda: client.put(key, value)), ("get", lambda: client.get(key))):
        count, began, worked = 0, time.perf_counter(), time.process_time()
        while time.perf_counter() - began < SECONDS:
            await done(work())
            count += 1
        said[call] = count / (time.perf_counter() - began)
        said[f"{call} cost"] = (time.process_time() - worked) / count * 1e6
    print(json.dumps(said), flush=True)
    try:
        await done(jobs.watch(client, lambda text: print(text, flush=True)))
        print("ENDED", flush=True)
    except Exception as problem:
        print(f"RAISED {type(problem).__name__}", flush=True)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2])))
