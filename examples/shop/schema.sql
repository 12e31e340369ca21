DROP SCHEMA IF EXISTS example_shop CASCADE;
CREATE SCHEMA example_shop;

CREATE TABLE example_shop.products (
    name text PRIMARY KEY,
    stock integer NOT NULL CONSTRAINT in_stock CHECK (stock >= 0)
);

CREATE TABLE example_shop.orders (
    id uuid PRIMARY KEY,
    customer text NOT NULL CHECK (length(customer) BETWEEN 1 AND 100),
    product text NOT NULL REFERENCES example_shop.products,
    quantity integer NOT NULL CHECK (quantity > 0)
);

INSERT INTO example_shop.products VALUES ('Star chart', 1000), ('Thermos', 1000), ('Telescope', 300);
