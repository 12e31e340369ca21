-- Daily revenue
SELECT date_trunc('day', created_at) AS day, count(*), sum(amount) FROM orders WHERE status <> 'refunded' GROUP BY 1 ORDER BY 1;
-- Monthly customers
SELECT date_trunc('month', created_at) AS month, count(DISTINCT customer_id), sum(amount) FROM orders GROUP BY 1 ORDER BY 1;
-- Revenue by hour and channel
SELECT extract(hour FROM created_at) AS hour, details ->> 'channel' AS channel, sum(amount) FROM orders GROUP BY 1, 2 ORDER BY 1, 2;
-- Monthly revenue by region
SELECT date_trunc('month', created_at) AS month, region, sum(amount) FROM orders JOIN stores ON stores.id = store_id GROUP BY 1, 2 ORDER BY 1, 2;
-- Best customers
SELECT customer_id, sum(amount) AS revenue FROM orders GROUP BY 1 ORDER BY revenue DESC, 1 LIMIT 20;
-- Largest orders
SELECT * FROM orders ORDER BY amount DESC, id LIMIT 20;
