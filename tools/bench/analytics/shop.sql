-- Two years of a shop's orders, as DuckDB generates them. `share` is uniform between 0 and 1.
CREATE MACRO share(n, salt) AS (hash(n * 64 + salt) >> 11) / 2 ** 53;
INSERT INTO stores SELECT n, 'Store ' || n, ['north', 'south', 'east', 'west'][1 + n % 4] FROM range(50) AS numbers (n);
INSERT INTO orders
SELECT n, floor(:rows / 10 * share(n, 1) ** 2), floor(50 * share(n, 2)),
    ['delivered', 'shipped', 'paid', 'refunded'][1 + floor(4 * share(n, 3) ** 6)::INT], 5 + 500 * share(n, 4) ** 3,
    TIMESTAMPTZ '2025-01-01 00:00+00' + to_microseconds((n / :rows * 730 * 86400e6)::BIGINT),
    json_object('channel', ['web', 'app', 'phone'][1 + floor(3 * share(n, 5) ** 2)::INT], 'items', 1 + n % 7)
FROM range(:rows) AS numbers (n);
