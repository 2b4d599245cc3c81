"""A FastAPI shop with logins, background jobs and a derived view, and no other service than Aspen.

    uvicorn shop:app --workers 4    # the web servers
    python shop.py ship             # a worker; start as many as you like
    python shop.py view             # keeps each customer's list of orders; start one

    curl localhost:8000/stock/lamp -X PUT --json '{"price": "19.90", "quantity": 100}'
    token=$(curl -s localhost:8000/logins/customer-1 -X POST | tr -d '"')
    curl localhost:8000/orders/$(uuidgen) -X PUT -H "token: $token" --json '{"item": "lamp"}'
    curl localhost:8000/my-orders -H "token: $token"
    curl localhost:8000/orders
    curl localhost:8000/totals

All processes share the directory `data`. With ASPEN_TICKET set, they use a cluster instead. Any
process can be killed at any time. A real shop would also check passwords, and who may see what.
"""

import logging
import os
import secrets
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any
from uuid import UUID

from fastapi import Depends, FastAPI, Header, HTTPException, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field

import aspen_db
from aspen_db import Index, aio

TICKET = os.environ.get("ASPEN_TICKET")


class Stock(BaseModel):
    price: Decimal = Field(gt=0, max_digits=9, decimal_places=2)
    quantity: int = Field(ge=0)


class Purchase(BaseModel):
    item: str
    quantity: int = Field(default=1, ge=1, le=100)


class Order(Purchase):
    id: UUID
    customer: str
    total: Decimal
    placed_at: datetime
    shipment: str | None = None


@dataclass
class Shipment:
    order: UUID
    sent_at: datetime


ORDERS: dict[str, Any] = {"indexes": [Index("by_time", "placed_at")], "placement": "local:8"}


def now() -> datetime:
    return datetime.now(timezone.utc)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[dict[str, object]]:
    async with aio.connect(TICKET) if TICKET else aio.open("data") as db:
        yield {"db": db, "orders": await db.collection("orders", model=Order, **ORDERS)}


async def database(request: Request) -> Any:
    return request.state.db


async def collection(request: Request) -> Any:
    return request.state.orders


Database = Annotated[aio.Database, Depends(database)]
Orders = Annotated[aio.Collection[Order], Depends(collection)]


async def logged_in(db: Database, token: Annotated[str, Header()]) -> str:
    if customer := await db.table("logins", model=str).get(token):
        return customer
    raise HTTPException(401, "log in again")


Customer = Annotated[str, Depends(logged_in)]

app = FastAPI(lifespan=lifespan)


@app.exception_handler(aspen_db.Error)
async def database_error(_: Request, error: aspen_db.Error) -> JSONResponse:
    status = 400 if isinstance(error, aspen_db.InvalidError | aspen_db.HistoryExpiredError) else 503
    return JSONResponse({"detail": str(error), "may_have_applied": error.may_have_applied}, status)


@app.post("/logins/{customer}")
async def log_in(db: Database, customer: str) -> str:
    token = secrets.token_urlsafe()
    await db.table("logins").put(token, customer, expires_at=now() + timedelta(hours=1))
    return token


@app.put("/stock/{item}")
async def restock(db: Database, item: str, stock: Stock) -> Stock:
    await db.table("stock", model=Stock).put(item, stock)
    return stock


@app.put("/orders/{id}")
async def buy(db: Database, orders: Orders, customer: Customer, id: UUID, cart: Purchase) -> Order:
    """The client chooses the id, so it can repeat a request that got no answer."""

    async def place(tx: aio.Transaction) -> Order:
        if order := await tx.collection(orders).get(id):
            if (order.customer, order.item, order.quantity) != (customer, cart.item, cart.quantity):
                raise HTTPException(409, "another order has this id")
            return order
        shelves = tx.table(db.table("stock", model=Stock))
        stock = await shelves.get(cart.item)
        if not stock or stock.quantity < cart.quantity:
            raise HTTPException(409, "out of stock")
        stock.quantity -= cart.quantity
        shelves[cart.item] = stock
        total = stock.price * cart.quantity
        order = Order(id=id, customer=customer, total=total, placed_at=now(), **cart.model_dump())
        await tx.collection(orders).insert(order)
        await tx.table(db.table("totals")).add("orders")
        tx.queue(db.queue("shipping")).send({"order": id}, delay=timedelta(seconds=1))
        return order

    return await db.transact(place)


@app.get("/orders")
async def newest(orders: Orders, after: str | None = None) -> Any:
    page = await orders.find_page(order_by="-placed_at", index="by_time", size=20, after=after)
    return {"orders": page, "next": page.cursor}


@app.get("/my-orders")
async def my_orders(db: Database, customer: Customer) -> list[Order]:
    return [order async for _, order in db.table("view", model=Order).prefix(customer)]


@app.get("/totals")
async def totals(db: Database) -> dict[str, int]:
    return {name: count async for name, count in db.table("totals").items()}


def ship(db: aspen_db.Database) -> None:
    orders = db.collection("orders", model=Order, **ORDERS)
    shipments = db.collection("shipments", model=Shipment)
    jobs = db.queue("shipping", visibility=10, backoff=1, max_attempts=20)

    @db.transactional
    def send(tx: aspen_db.Transaction, job: aspen_db.Message) -> None:
        # The acknowledgement commits with the work, so no order is shipped twice.
        tx.ack(job)
        id = UUID(job.json()["order"])
        shipment = tx.collection(shipments).insert(Shipment(id, now()))
        tx.collection(orders).patch(id, {"shipment": shipment})
        tx.table(db.table("totals")).add("shipments")

    while True:
        with jobs.receive() as job:
            send(job)


def keep_view(db: aspen_db.Database) -> None:
    orders = db.collection("orders", model=Order, **ORDERS)
    view, positions = db.table("view", model=Order), db.table("positions")

    @db.transactional
    def apply(tx: aspen_db.Transaction, changed: list[Order], start: str, end: str) -> None:
        # A commit whose outcome was unknown may have arrived late.
        if tx.table(positions).get("view") != start:
            raise aspen_db.ConflictError("the view has moved on")
        tx.table(view).update(((order.customer, order.id), order) for order in changed)
        tx.table(positions)["view"] = end

    if "view" not in positions:
        current, feed = orders.snapshot_and_watch()
        with feed:
            for order in current:
                view[order.customer, order.id] = order
            positions["view"] = feed.position
    position = positions["view"]
    try:
        with orders.watch(after=position) as feed:
            for batch in feed.batches():
                # This shop never deletes an order.
                changed = [change.value for change in batch.changes if change.value]
                apply(changed, position, batch.position)
                position = batch.position
    except aspen_db.HistoryExpiredError:
        del positions["view"]


def main(role: str) -> None:
    work = {"ship": ship, "view": keep_view}[role]
    db = None
    while True:
        try:
            db = db or (aspen_db.connect(TICKET) if TICKET else aspen_db.open("data"))
            work(db)
        except (aspen_db.UnavailableError, aspen_db.OutcomeUnknownError, aspen_db.ConflictError):
            logging.exception("continuing from the stored state")
            time.sleep(0.5)


if __name__ == "__main__":
    main(sys.argv[1])
