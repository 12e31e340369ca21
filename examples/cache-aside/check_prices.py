"""Clients read prices while others raise them. No read may be stale, and no stale entry may remain."""

import random
import threading
from unittest.mock import patch

import prices
from checking import require, reset_schema, run_load

PRODUCTS = range(10)
CHANGES = 1000
READS_PER_CHANGE = 10


def check_change_during_fill() -> None:
    """Forces the race that the lease exists for, which is rare under load."""
    old_cents = prices.load(0)

    def overtaken_load(product: int) -> int:
        prices.change(product, old_cents + 1)
        return old_cents

    with patch.object(prices, "load", overtaken_load):
        prices.get(0)
    require(prices.get(0).cents == old_cents + 1, "a slow read has put an old price into the cache")


def check_under_load() -> None:
    acknowledged = [prices.load(product) for product in PRODUCTS]
    locks = [threading.Lock() for _ in PRODUCTS]

    def change_and_read(number: int) -> int:
        changed = number % len(PRODUCTS)
        with locks[changed]:
            prices.change(changed, acknowledged[changed] + 1)
            acknowledged[changed] += 1
        hits = 0
        for product in random.choices(PRODUCTS, k=READS_PER_CHANGE):
            least = acknowledged[product]
            price = prices.get(product)
            require(price.cents >= least, f"product {product} cost {price.cents} after a change to {least}")
            hits += price.was_cached
        return hits

    hits = sum(run_load(change_and_read, CHANGES, concurrency=8))
    require(hits > 0, "the cache has answered no read")
    require([prices.load(product) for product in PRODUCTS] == acknowledged, "a change is lost")
    require([prices.get(product).cents for product in PRODUCTS] == acknowledged, "a stale entry remains")
    reads = CHANGES * READS_PER_CHANGE
    print(f"{CHANGES:,} changes and {reads:,} reads, of which Redis answered {hits / reads:.0%}")
    print("no read was stale, and no stale entry remains")


if __name__ == "__main__":
    reset_schema(__file__)
    prices.cache.delete(*(key for product in PRODUCTS for key in prices.keys(product)))
    with prices.database:
        check_change_during_fill()
        check_under_load()
