"""A FastAPI service that counts words in the background, on several processes.

    uvicorn word_count:app --workers 4      # the web servers
    python word_count.py                    # a worker; start as many as you like

    curl localhost:8000/jobs --json '{"text": "to be or not to be"}'
    curl localhost:8000/jobs/ID
    curl localhost:8000/words/be

All processes share the directory `data`. With ASPEN_TICKET set, they use a cluster instead.
"""

import logging
import os
import uuid
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from fastapi import FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field

import aspen_db
from aspen_db import aio

TICKET = os.environ.get("ASPEN_TICKET")


class Submission(BaseModel):
    text: str = Field(max_length=2_000)


class Job(Submission):
    id: uuid.UUID


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[dict[str, aio.Database]]:
    async with aio.connect(TICKET) if TICKET else aio.open("data") as db:
        yield {"db": db}


app = FastAPI(lifespan=lifespan)


@app.exception_handler(aspen_db.Error)
async def database_error(_: Request, error: aspen_db.Error) -> JSONResponse:
    status = 400 if isinstance(error, aspen_db.InvalidError) else 503
    return JSONResponse({"detail": str(error), "may_have_applied": error.may_have_applied}, status)


@app.post("/jobs", status_code=202)
async def submit(submission: Submission, request: Request) -> Job:
    job = Job(id=uuid.uuid4(), text=submission.text)
    await request.state.db.queue("jobs").send(job.model_dump_json())
    return job


@app.get("/jobs/{job_id}")
async def result(job_id: uuid.UUID, request: Request) -> Any:
    counts = await request.state.db.table("results").get(job_id)
    if counts is None:
        raise HTTPException(404, "the job is unknown or has not finished")
    return counts


@app.get("/words/{word}")
async def total(word: str, request: Request) -> Any:
    return await request.state.db.table("totals").get(word.lower(), 0)


def work(db: aspen_db.Database) -> None:
    @db.transactional
    def count(tx: aspen_db.Transaction, job: Job) -> None:
        results, totals = tx.table(db.table("results")), tx.table(db.table("totals"))
        # A job is delivered again if its worker dies before the acknowledgement.
        if job.id in results:
            return
        results[job.id] = counts = Counter(job.text.lower().split())
        for word, times in counts.items():
            totals[word] = totals.get(word, 0) + times

    jobs = db.queue("jobs")
    while True:
        try:
            with jobs.receive() as message:
                count(Job.model_validate_json(message.body))
        except (aspen_db.UnavailableError, aspen_db.OutcomeUnknownError, aspen_db.ConflictError):
            logging.exception("an unfinished job will be delivered again")


if __name__ == "__main__":
    work(aspen_db.connect(TICKET) if TICKET else aspen_db.open("data"))
