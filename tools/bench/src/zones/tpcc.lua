-- A workload derived from TPC-C, for sysbench on PostgreSQL and MariaDB. Its commands are `prepare`, `run` and `check`.
--
-- It has the five transactions in the standard mix. Unlike TPC-C, it has no think time, runs at READ COMMITTED with row locks, and
-- has a tenth of the items, customers and orders. Money is in cents. Its results are not comparable to published TPC-C results.

sysbench.cmdline.options = { warehouses = { "Number of warehouses", 4 }, setup = { "The first statement of each client", "SELECT 1" } }

local DISTRICTS, CUSTOMERS, ITEMS, NAMES = 10, 300, 10000, 100
-- Each customer begins with one order. The first 70% of them are delivered.
local DELIVERED = 210
local uniform = sysbench.rand.uniform
local connection, is_postgresql, home, pending

local function execute(statement, ...)
  return connection:query(statement:format(...))
end

local function row(statement, ...)
  local result = execute(statement, ...)
  if result and result.nrows > 0 then
    return unpack(result:fetch_row(), 1, result.nfields)
  end
end

local function connect()
  local driver = sysbench.sql.driver()
  connection, is_postgresql = driver:connect(), driver:name() == "pgsql"
  if not is_postgresql then
    execute("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
  end
end

-- A table of the numbers from 1 to `count`, in the column `seq`.
local function series(name, count)
  return (is_postgresql and "generate_series(1, %d) %s (seq)" or "seq_1_to_%d %s"):format(count, name)
end

-- An expression for a text that differs with `key`.
local function text(key, length)
  return ("rpad('', %d, md5(concat(%s)))"):format(length, key)
end

local function create(name, columns, key, rows, ...)
  execute("CREATE TABLE %s (%s%s)", name, columns, key and (", PRIMARY KEY (" .. key .. ")") or "")
  execute("INSERT INTO %s SELECT %s", name, rows:format(...))
  execute(is_postgresql and "VACUUM ANALYZE %s" or "ANALYZE TABLE %s", name)
end

function prepare()
  connect()
  create("warehouse", "w_id int, w_tax int, w_ytd bigint, w_address varchar(81)", "w_id",
    "seq, 10, %d, %s FROM %s", DISTRICTS * CUSTOMERS * 1000, text("seq", 70), series("w", sysbench.opt.warehouses))
  create("district", "d_w_id int, d_id int, d_tax int, d_ytd bigint, d_next_o_id int, d_address varchar(81)", "d_w_id, d_id",
    "w_id, seq, 10, %d, %d, %s FROM warehouse, %s", CUSTOMERS * 1000, CUSTOMERS + 1, text("seq", 70), series("d", DISTRICTS))
  create("customer", [[c_w_id int, c_d_id int, c_id int, c_first varchar(16), c_last varchar(16), c_credit char(2), c_discount int,
      c_balance bigint, c_ytd_payment bigint, c_payment_cnt int, c_delivery_cnt int, c_address varchar(90), c_data varchar(500)]],
    "c_w_id, c_d_id, c_id",
    [[d_w_id, d_id, seq, %s, concat('NAME', 1 + mod(seq, %d)), CASE mod(seq, 10) WHEN 0 THEN 'BC' ELSE 'GC' END, mod(seq, 50),
      -1000, 1000, 1, 0, %s, %s FROM district, %s ORDER BY 1, 2, 3]],
    text("seq", 12), NAMES, text("d_id, seq", 80), text("d_w_id, d_id, seq", 400), series("c", CUSTOMERS))
  create("history", "h_c_w_id int, h_c_d_id int, h_c_id int, h_w_id int, h_d_id int, h_date timestamp, h_amount int, h_data varchar(24)",
    nil, "c_w_id, c_d_id, c_id, c_w_id, c_d_id, now(), 1000, c_first FROM customer")
  create("orders", "o_w_id int, o_d_id int, o_id int, o_c_id int, o_entry_d timestamp NULL, o_carrier_id int, o_ol_cnt int",
    "o_w_id, o_d_id, o_id",
    "c_w_id, c_d_id, c_id, 1 + mod(c_id * 7, %d), now(), CASE WHEN c_id <= %d THEN 1 END, 5 + mod(c_id, 11) FROM customer",
    CUSTOMERS, DELIVERED)
  create("new_order", "no_w_id int, no_d_id int, no_o_id int", "no_w_id, no_d_id, no_o_id",
    "o_w_id, o_d_id, o_id FROM orders WHERE o_carrier_id IS NULL")
  create("order_line", [[ol_w_id int, ol_d_id int, ol_o_id int, ol_number int, ol_i_id int, ol_supply_w_id int,
      ol_delivery_d timestamp NULL, ol_quantity int, ol_amount int, ol_dist_info char(24)]], "ol_w_id, ol_d_id, ol_o_id, ol_number",
    [[o_w_id, o_d_id, o_id, seq, 1 + mod(o_id * 7919 + seq * 613, %d), o_w_id, CASE WHEN o_carrier_id = 1 THEN o_entry_d END, 5,
      CASE WHEN o_carrier_id = 1 THEN 0 ELSE o_id * seq END, %s FROM orders, %s WHERE seq <= o_ol_cnt ORDER BY 1, 2, 3, 4]],
    ITEMS, text("o_id, seq", 24), series("l", 15))
  create("item", "i_id int, i_price int, i_name varchar(24), i_data varchar(50)", "i_id",
    "seq, 100 + mod(seq * 31, 9900), %s, %s FROM %s", text("seq", 19), text("seq, 0", 38), series("i", ITEMS))
  create("stock", [[s_w_id int, s_i_id int, s_quantity int, s_ytd int, s_order_cnt int, s_remote_cnt int, s_dist varchar(240),
      s_data varchar(50)]], "s_w_id, s_i_id",
    "w_id, i_id, 10 + mod(i_id, 91), 0, 0, 0, %s, i_data FROM warehouse, item ORDER BY 1, 2", text("w_id, i_id", 240))
  execute("CREATE INDEX customer_name ON customer (c_w_id, c_d_id, c_last, c_first)")
  execute("CREATE INDEX orders_customer ON orders (o_w_id, o_d_id, o_c_id, o_id)")
end

-- TPC-C's NURand (clause 2.1.6).
local function skewed(mask, count)
  return bit.bor(uniform(0, mask), uniform(1, count)) % count + 1
end

-- Another warehouse in `percent` of the calls, and otherwise the client's own.
local function choose_warehouse(percent)
  local count = sysbench.opt.warehouses
  return count > 1 and uniform(1, 100) <= percent and (home + uniform(0, count - 2)) % count + 1 or home
end

-- 60% of the customers are found by their last name.
local function choose_customer(warehouse, district)
  if uniform(1, 100) > 60 then
    return skewed(127, CUSTOMERS)
  end
  local found = execute("SELECT c_id FROM customer WHERE c_w_id = %d AND c_d_id = %d AND c_last = 'NAME%d' ORDER BY c_first",
    warehouse, district, skewed(31, NAMES))
  for _ = 2, math.ceil(found.nrows / 2) do
    found:fetch_row()
  end
  return found:fetch_row()[1]
end

local function customer_key(warehouse, district, customer)
  return ("c_w_id = %d AND c_d_id = %d AND c_id = %d"):format(warehouse, district, customer)
end

local function new_order(district)
  local customer, items = skewed(127, CUSTOMERS), {}
  for number = 1, uniform(5, 15) do
    items[number] = skewed(1023, ITEMS)
  end
  -- Locking in a fixed order avoids deadlocks. One order in a hundred ends with an unknown item, and is rolled back.
  table.sort(items)
  if uniform(1, 100) == 1 then
    items[#items] = ITEMS + 1
  end
  execute("SELECT c_discount, c_last, c_credit, w_tax FROM customer, warehouse WHERE w_id = c_w_id AND %s",
    customer_key(home, district, customer))
  local order = row("SELECT d_next_o_id, d_tax FROM district WHERE d_w_id = %d AND d_id = %d FOR UPDATE", home, district)
  execute("UPDATE district SET d_next_o_id = %d WHERE d_w_id = %d AND d_id = %d", order + 1, home, district)
  execute("INSERT INTO orders VALUES (%d, %d, %d, %d, now(), NULL, %d)", home, district, order, customer, #items)
  execute("INSERT INTO new_order VALUES (%d, %d, %d)", home, district, order)
  for number, item in ipairs(items) do
    local price = row("SELECT i_price, i_name, i_data FROM item WHERE i_id = %d", item)
    if not price then
      return "ROLLBACK"
    end
    local supplier, quantity = choose_warehouse(1), uniform(1, 10)
    local key = ("s_w_id = %d AND s_i_id = %d"):format(supplier, item)
    local stock, info = row("SELECT s_quantity, substr(s_dist, %d, 24), s_data FROM stock WHERE %s FOR UPDATE", district * 24 - 23, key)
    local left = stock - quantity
    execute("UPDATE stock SET s_quantity = %d, s_ytd = s_ytd + %d, s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + %d WHERE %s",
      left < 10 and left + 91 or left, quantity, supplier == home and 0 or 1, key)
    execute("INSERT INTO order_line VALUES (%d, %d, %d, %d, %d, %d, NULL, %d, %d, '%s')",
      home, district, order, number, item, supplier, quantity, quantity * price, info)
  end
end

local function payment(district)
  local amount, warehouse = uniform(100, 500000), choose_warehouse(15)
  local customer_district = warehouse == home and district or uniform(1, DISTRICTS)
  local customer = choose_customer(warehouse, customer_district)
  local key = customer_key(warehouse, customer_district, customer)
  execute("UPDATE warehouse SET w_ytd = w_ytd + %d WHERE w_id = %d", amount, home)
  execute("UPDATE district SET d_ytd = d_ytd + %d WHERE d_w_id = %d AND d_id = %d", amount, home, district)
  local address = row("SELECT w_address, d_address FROM warehouse, district WHERE w_id = %d AND d_w_id = w_id AND d_id = %d", home, district)
  local credit = row("SELECT c_credit, c_first, c_last, c_address, c_balance FROM customer WHERE %s FOR UPDATE", key)
  local note = credit == "BC" and (", c_data = left(concat('%d %d %d ', c_data), 500)"):format(home, district, amount) or ""
  execute("UPDATE customer SET c_balance = c_balance - %d, c_ytd_payment = c_ytd_payment + %d, c_payment_cnt = c_payment_cnt + 1%s WHERE %s",
    amount, amount, note, key)
  execute("INSERT INTO history VALUES (%d, %d, %d, %d, %d, now(), %d, '%s')",
    warehouse, customer_district, customer, home, district, amount, address:sub(1, 24))
end

local function order_status(district)
  local customer = choose_customer(home, district)
  execute("SELECT c_balance, c_first, c_last FROM customer WHERE %s", customer_key(home, district, customer))
  local order = row("SELECT o_id, o_entry_d FROM orders WHERE o_w_id = %d AND o_d_id = %d AND o_c_id = %d ORDER BY o_id DESC LIMIT 1",
    home, district, customer)
  execute("SELECT * FROM order_line WHERE ol_w_id = %d AND ol_d_id = %d AND ol_o_id = %d", home, district, order)
end

local function delivery()
  local carrier = uniform(1, 10)
  for district = 1, DISTRICTS do
    local waiting = ("no_w_id = %d AND no_d_id = %d"):format(home, district)
    local order = row("SELECT no_o_id FROM new_order WHERE %s ORDER BY no_o_id LIMIT 1 FOR UPDATE", waiting)
    if order then
      local key = ("o_w_id = %d AND o_d_id = %d AND o_id = %d"):format(home, district, order)
      local lines = ("ol_w_id = %d AND ol_d_id = %d AND ol_o_id = %d"):format(home, district, order)
      execute("DELETE FROM new_order WHERE %s AND no_o_id = %d", waiting, order)
      local customer = row("SELECT o_c_id FROM orders WHERE %s", key)
      execute("UPDATE orders SET o_carrier_id = %d WHERE %s", carrier, key)
      execute("UPDATE order_line SET ol_delivery_d = now() WHERE %s", lines)
      local amount = row("SELECT sum(ol_amount) FROM order_line WHERE %s", lines)
      execute("UPDATE customer SET c_balance = c_balance + %d, c_delivery_cnt = c_delivery_cnt + 1 WHERE %s",
        amount, customer_key(home, district, customer))
    end
  end
end

local function stock_level(district)
  local order = row("SELECT d_next_o_id FROM district WHERE d_w_id = %d AND d_id = %d", home, district)
  execute([[SELECT count(DISTINCT s_i_id) FROM order_line, stock WHERE ol_w_id = %d AND ol_d_id = %d AND ol_o_id BETWEEN %d AND %d
    AND s_w_id = ol_w_id AND s_i_id = ol_i_id AND s_quantity < %d]], home, district, order - 20, order - 1, uniform(10, 20))
end

function thread_init()
  connect()
  execute("%s", sysbench.opt.setup)
  home = sysbench.tid % sysbench.opt.warehouses + 1
end

-- After a deadlock or a lock timeout, sysbench calls this again, and the same kind of transaction is retried.
function event()
  if pending then
    execute("ROLLBACK")
  else
    local draw = uniform(1, 100)
    pending = draw <= 45 and new_order or draw <= 88 and payment or draw <= 92 and order_status or draw <= 96 and delivery or stock_level
  end
  execute("BEGIN")
  execute(pending(uniform(1, DISTRICTS)) or "COMMIT")
  pending = nil
end

-- A query for the keys whose sums differ between two queries. Each of those returns three key columns and a value.
local function differences(left, right)
  return ([[WITH l (a, b, c, v) AS (SELECT %s), r (a, b, c, v) AS (SELECT %s)
    SELECT a FROM (SELECT * FROM l UNION ALL SELECT a, b, c, -v FROM r) sides GROUP BY a, b, c HAVING sum(v) <> 0]]):format(left, right)
end

local LINES = "order_line JOIN orders ON o_w_id = ol_w_id AND o_d_id = ol_d_id AND o_id = ol_o_id"
-- Queries for violations of the consistency conditions of clause 3.3.2. Condition 11 holds only before the first delivery.
local CONDITIONS = {
  ["1"] = differences("w_id, 0, 0, w_ytd FROM warehouse", "d_w_id, 0, 0, d_ytd FROM district"),
  ["2"] = [[SELECT d_id FROM district WHERE d_next_o_id - 1 <> (SELECT max(o_id) FROM orders WHERE o_w_id = d_w_id AND o_d_id = d_id)
    OR d_next_o_id - 1 <> (SELECT max(no_o_id) FROM new_order WHERE no_w_id = d_w_id AND no_d_id = d_id)]],
  ["3"] = "SELECT no_d_id FROM new_order GROUP BY no_w_id, no_d_id HAVING max(no_o_id) - min(no_o_id) + 1 <> count(*)",
  ["4 or 6"] = differences("o_w_id, o_d_id, o_id, o_ol_cnt FROM orders", "ol_w_id, ol_d_id, ol_o_id, 1 FROM order_line"),
  ["5"] = differences("o_w_id, o_d_id, o_id, 1 FROM orders WHERE o_carrier_id IS NULL", "no_w_id, no_d_id, no_o_id, 1 FROM new_order"),
  ["7"] = "SELECT o_id FROM " .. LINES .. " WHERE (ol_delivery_d IS NULL) <> (o_carrier_id IS NULL)",
  ["8 or 9"] = differences("d_w_id, d_id, 0, d_ytd FROM district", "h_w_id, h_d_id, 0, h_amount FROM history"),
  ["10"] = differences("c_w_id, c_d_id, c_id, c_ytd_payment FROM customer", "h_c_w_id, h_c_d_id, h_c_id, h_amount FROM history"),
  ["12"] = differences("c_w_id, c_d_id, c_id, c_balance + c_ytd_payment FROM customer",
    "o_w_id, o_d_id, o_c_id, ol_amount FROM " .. LINES .. " WHERE ol_delivery_d IS NOT NULL"),
}

local function check()
  connect()
  for number, violations in pairs(CONDITIONS) do
    assert(not row("%s", violations), "consistency condition " .. number .. " is violated")
  end
  print("consistent")
end

sysbench.cmdline.commands = { check = { check } }
