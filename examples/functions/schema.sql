DROP SCHEMA IF EXISTS example_functions CASCADE;
CREATE SCHEMA example_functions;

CREATE TABLE example_functions.invocations (
    request_id uuid PRIMARY KEY,
    instance text NOT NULL DEFAULT aurora_db_instance_identifier()
);

CREATE TABLE example_functions.page_views (page text PRIMARY KEY, views bigint NOT NULL);
