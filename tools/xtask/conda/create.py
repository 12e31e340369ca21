#!/usr/bin/env python3
"""Does what `conda create` does, with the library rattler. `make up` uses it where no conda client is installed."""

import argparse
import asyncio

import rattler


async def create(channel: str, prefix: str, packages: list[str]) -> None:
    records = await rattler.solve([channel], packages, virtual_packages=rattler.VirtualPackage.detect())
    # `borealis engine install` shows the lines that begin as those of micromamba do.
    print(f"Install: {len(records)} packages")
    print(f"Total download: {sum(record.size or 0 for record in records) // 10**6}MB", flush=True)
    await rattler.install(records, prefix, show_progress=False)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=["create"])
    parser.add_argument("--yes", action="store_true", required=True)
    parser.add_argument("--override-channels", action="store_true", required=True)
    parser.add_argument("--channel", required=True)
    parser.add_argument("--prefix", required=True)
    parser.add_argument("packages", nargs="+")
    arguments = parser.parse_args()
    asyncio.run(create(arguments.channel, arguments.prefix, arguments.packages))


if __name__ == "__main__":
    main()
