CREATE EXTENSION aws_ml CASCADE;
CREATE EXTENSION aws_lambda;
CREATE ROLE tenant IN ROLE aws_ml;
CREATE TYPE pair AS (id int, body text);

-- These are in the form of Aurora's manual. The endpoint returns its input.
CREATE FUNCTION m(n bigint, max_rows_per_batch int DEFAULT NULL, OUT result int) LANGUAGE SQL PARALLEL SAFE COST 5000
  AS $$ SELECT aws_sagemaker.invoke_endpoint('echo', max_rows_per_batch, n)::int $$;
CREATE FUNCTION paired(id int, body text, OUT result pair) LANGUAGE SQL PARALLEL SAFE COST 5000
  AS $$ SELECT aws_sagemaker.invoke_endpoint('echo', NULL, id, body)::pair $$;
CREATE FUNCTION embed(body text) RETURNS float8[] LANGUAGE SQL AS $$
  SELECT aws_bedrock.invoke_model_get_embeddings(
    model_id := 'vectors', content_type := 'application/json', json_key := 'embedding', model_input := json_build_object('inputText', body)::text) $$;
CREATE FUNCTION opaque(n int) RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN m(n); END $$;

CREATE TABLE t (id int PRIMARY KEY, g int, n int, body text);
INSERT INTO t SELECT i, i % 5, nullif(i * 7 % 11, 3), (ARRAY['good ', 'bad ', 'plain '])[i % 4] || i FROM generate_series(1, 30) i;
CREATE INDEX ON t (g);
CREATE TABLE u (id int PRIMARY KEY, n int);
INSERT INTO u SELECT i, i * 100 FROM generate_series(0, 3) i;
CREATE TABLE parts (id int) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF parts FOR VALUES FROM (10) TO (100);
INSERT INTO parts SELECT id FROM t;
CREATE TABLE results (position serial, n int);
ANALYZE t, u, parts;
