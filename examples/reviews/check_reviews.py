"""Loads the sample reviews and searches them. Each question must find its review, with the right sentiment."""

from pathlib import Path

from checking import connect, require, reset_schema, run_load
from reviews import analyze_new_reviews, search

SEARCHES = 100
CONCURRENCY = 4
# A question, a word of the review that answers it, and that review's sentiment.
QUESTIONS = [
    ("runs out of power quickly", "battery", "NEGATIVE"),
    ("good in heavy rain", "downpour", "POSITIVE"),
    ("slow shipping", "parcel", "NEGATIVE"),
    ("easy assembly", "instructions", "POSITIVE"),
    ("arm length", "sleeves", "NEUTRAL"),
]
LOAD = "COPY example_reviews.reviews (product, language, body) FROM STDIN (FORMAT csv, HEADER)"
SUMMARY = """
    SELECT product, count(*) FILTER (WHERE sentiment = 'POSITIVE'), count(*)
    FROM example_reviews.reviews GROUP BY product ORDER BY product
"""


def ask(number: int) -> str:
    question, word, sentiment = QUESTIONS[number % len(QUESTIONS)]
    best = search(question)[0]
    require(word in best.body and best.sentiment == sentiment, f"{question!r} has found: {best}")
    return f"{question}\n    {best}"


def main() -> None:
    reset_schema(__file__)
    with connect() as connection, connection.cursor().copy(LOAD) as copy:
        copy.write(Path(__file__).with_name("reviews.csv").read_bytes())
    analyze_new_reviews()
    print(*run_load(ask, SEARCHES, CONCURRENCY)[: len(QUESTIONS)], sep="\n")
    with connect() as connection:
        for product, positive, total in connection.execute(SUMMARY):
            print(f"{product}: {positive} of {total} reviews are positive")


if __name__ == "__main__":
    main()
