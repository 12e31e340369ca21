CREATE TYPE order_status AS ENUM ('paid', 'shipped', 'delivered', 'refunded');
CREATE TABLE stores (id int NOT NULL, name text NOT NULL, region text NOT NULL);
CREATE TABLE orders (
    id bigint NOT NULL, customer_id bigint NOT NULL, store_id int NOT NULL, status order_status NOT NULL, amount numeric(12, 2) NOT NULL,
    created_at timestamptz NOT NULL, details jsonb NOT NULL
);
