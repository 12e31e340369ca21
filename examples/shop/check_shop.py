"""Customers order over HTTP. Each must see the order at once, and stock and orders must add up."""

import threading
from collections import Counter
from html import escape
from http import HTTPStatus
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener
from uuid import uuid4

import store
from app import Server, Shop
from checking import connect, require, reset_schema, run_load

CUSTOMERS = 600
BROWSER = build_opener(ProxyHandler({}))


class QuietShop(Shop):
    def log_message(self, format: str, *args: object) -> None:
        pass


def submit(url: str, order: store.Order) -> str:
    """Returns the page with the receipt, which is empty if the product is sold out."""
    try:
        with BROWSER.open(url, urlencode(order._asdict()).encode()) as response:
            page: str = response.read().decode()
    except HTTPError as error:
        if error.code == HTTPStatus.CONFLICT:
            return ""
        raise
    require(escape(order.customer) in page, f"the page after {order} does not show it")
    return page


def read_stock() -> Counter[str]:
    with connect() as connection:
        return Counter(dict(connection.execute("SELECT name, stock FROM example_shop.products").fetchall()))


def main() -> None:
    reset_schema(__file__)
    stock = read_stock()
    products = list(stock)
    orders = [store.Order(uuid4(), f"<O'Hara {n}>", products[n % len(products)], 1 + n % 4) for n in range(CUSTOMERS)]

    with store.writer, store.readers, Server(("127.0.0.1", 0), QuietShop) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/"

        def visit(number: int) -> str:
            # Every tenth customer submits the form twice.
            if number % 10 == 0:
                submit(url, orders[number])
            return submit(url, orders[number])

        pages = run_load(visit, CUSTOMERS, concurrency=8)
        server.shutdown()

    confirmed = {order for order, page in zip(orders, pages, strict=True) if page}
    with connect() as connection:
        recorded = {store.Order(*row) for row in connection.execute("TABLE example_shop.orders")}
    require(recorded == confirmed, f"{len(recorded ^ confirmed)} orders are lost, or were never confirmed")
    for order in recorded:
        stock[order.product] -= order.quantity
    require(stock == read_stock(), "stock and orders do not add up")
    from_readers = sum("from the reader" in page for page in pages)
    require(from_readers > 0, "no page was read from a reader")
    print(f"{len(confirmed)} orders were placed, and {CUSTOMERS - len(confirmed)} refused as sold out")
    print(f"stock and orders add up; every order was visible at once, {from_readers} of them on a reader")


if __name__ == "__main__":
    main()
