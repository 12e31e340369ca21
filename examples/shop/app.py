"""The shop's HTTP application. It keeps no state, so several copies can run at once."""

from collections.abc import Callable
from html import escape
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from string import Template
from urllib.parse import parse_qsl, urlencode, urlsplit
from uuid import UUID, uuid4

import psycopg
import store

PAGE = Template(Path(__file__).with_name("page.html").read_text())
FORM_BYTES_MAX = 4096


def render(view: store.View) -> str:
    order = view.order
    receipt = f"{order.customer} has ordered {order.quantity} × {order.product}." if order else ""
    options = "".join(
        f'<option value="{escape(name)}">{escape(name)} ({stock} left)</option>' for name, stock in view.stock.items()
    )
    # The form carries the ID of its order, so submitting it twice orders once.
    return PAGE.substitute(receipt=escape(receipt), options=options, order_id=uuid4(), role=view.role)


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.answer(self.show_page)

    def do_POST(self) -> None:
        self.answer(self.place_order)

    def show_page(self) -> None:
        query = dict(parse_qsl(urlsplit(self.path).query))
        view = store.view(UUID(query["order"]) if "order" in query else None, query.get("lsn", "0/0"))
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        self.wfile.write(render(view).encode())

    def place_order(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        if not 0 < length <= FORM_BYTES_MAX:
            raise ValueError("the form is empty or too large")
        form = dict(parse_qsl(self.rfile.read(length).decode()))
        order = store.Order(UUID(form["id"]), form["customer"], form["product"], int(form["quantity"]))
        lsn = store.place(order)
        self.send_response(HTTPStatus.SEE_OTHER)
        self.send_header("Location", "/?" + urlencode({"order": order.id, "lsn": lsn}))
        self.end_headers()

    def answer(self, respond: Callable[[], None]) -> None:
        if urlsplit(self.path).path != "/":
            return self.send_error(HTTPStatus.NOT_FOUND)
        try:
            respond()
        except (KeyError, ValueError, psycopg.DataError):
            self.send_error(HTTPStatus.BAD_REQUEST)
        except psycopg.IntegrityError as error:
            if error.diag.constraint_name == "in_stock":
                self.send_error(HTTPStatus.CONFLICT, "Not enough in stock")
            else:
                self.send_error(HTTPStatus.BAD_REQUEST)
        except psycopg.OperationalError as error:
            self.log_error("%s", error)
            self.send_error(HTTPStatus.SERVICE_UNAVAILABLE, "Reload the page to try again")


class Server(ThreadingHTTPServer):
    request_queue_size = 128


if __name__ == "__main__":
    with store.writer, store.readers, Server(("127.0.0.1", 8000), Shop) as server:
        print(f"The shop is at http://127.0.0.1:{server.server_port}/")
        server.serve_forever()
