"""Finds product reviews by their meaning. The database computes embeddings and sentiments with its local models."""

import os
import sys
from typing import NamedTuple

import psycopg
from transactions import transact

# Only new reviews are analyzed, which also makes the statement idempotent.
ANALYZE = """
    UPDATE example_reviews.reviews
    SET embedding = example_reviews.embed(body), sentiment = (aws_comprehend.detect_sentiment(body, language)).sentiment
    WHERE embedding IS NULL
"""
# The subquery embeds the question once, instead of once for each review.
SEARCH = """
    SELECT product, sentiment, body FROM example_reviews.reviews WHERE embedding IS NOT NULL
    ORDER BY example_reviews.similarity(embedding, (SELECT example_reviews.embed(%s))) DESC LIMIT 3
"""


class Review(NamedTuple):
    product: str
    sentiment: str
    body: str

    def __str__(self) -> str:
        return f"{self.product:<11} {self.sentiment:<9} {self.body}"


def connect() -> psycopg.Connection:
    return psycopg.connect(os.environ["WRITER_URL"])


def analyze_new_reviews() -> None:
    transact(connect, lambda connection: connection.execute(ANALYZE))


def search(question: str) -> list[Review]:
    return transact(connect, lambda connection: [Review(*row) for row in connection.execute(SEARCH, (question,))])


if __name__ == "__main__":
    print(*search(" ".join(sys.argv[1:])), sep="\n")
