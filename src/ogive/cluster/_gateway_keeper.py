"""Stop a Dask Gateway cluster when the program that started it has ended, in whatever way.

A killed program cannot stop its cluster, and an exiting one cannot start the threads that every request needs. So a
separate process waits for the end. `_gateway.py` runs this file by path, not as a module, so waiting costs no imports.
"""

import asyncio
import sys

TIMEOUT_S = 60.0
"""Longest wait for the Gateway [s]."""


def main() -> None:
    """Read the cluster from standard input, which closes with the program, and stop it; on error, exit with 1."""
    cluster = sys.stdin.buffer.read()
    if not cluster:  # the program ended before it had a cluster
        return
    import cloudpickle
    import dask
    from dask_gateway import Gateway

    settings, server, name = cloudpickle.loads(cluster)  # from the program that started this one

    async def stop() -> None:
        async with asyncio.timeout(TIMEOUT_S), Gateway(**server, asynchronous=True) as gateway:
            await gateway.stop_cluster(name)

    with dask.config.set(gateway=settings):
        try:
            asyncio.run(stop())
        except Exception as error:
            sys.exit(f"{type(error).__name__}: {error}")


if __name__ == "__main__":
    main()
