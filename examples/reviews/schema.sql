CREATE EXTENSION IF NOT EXISTS aws_ml CASCADE;
DROP SCHEMA IF EXISTS example_reviews CASCADE;
CREATE SCHEMA example_reviews;

CREATE TABLE example_reviews.reviews (
    id integer PRIMARY KEY GENERATED ALWAYS AS IDENTITY,
    product text NOT NULL,
    language text NOT NULL,
    body text NOT NULL,
    sentiment text,
    embedding float8[]
);

-- PostgreSQL inlines this function, so its calls are batched like direct ones.
CREATE FUNCTION example_reviews.embed(body text) RETURNS float8[] LANGUAGE sql STABLE
RETURN aws_bedrock.invoke_model_get_embeddings(
    'embeddings', 'application/json', 'embedding', json_build_object('inputText', body)::text);

-- The vectors have length 1, so their dot product is the cosine similarity.
CREATE FUNCTION example_reviews.similarity(a float8[], b float8[]) RETURNS float8 LANGUAGE sql IMMUTABLE
RETURN (SELECT sum(x * y) FROM unnest(a, b) AS pair (x, y));
