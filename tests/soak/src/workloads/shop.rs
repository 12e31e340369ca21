//! The unchanged application of `examples/shop`, which uses psycopg 3 and its pool, and a customer who orders over HTTP.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::random::Random;

use super::web_server::{WebServer, python};
use crate::database::Database;
use crate::journal::Journal;
use crate::meter::Meter;
use crate::site::Site;
use crate::worker::Worker;
use crate::{command, http};

/// Each product's stock and its orders add up to the initial stock.
pub const INVARIANT: &str = "SELECT bool_and(1000000 = stock + \
    (SELECT coalesce(sum(quantity), 0) FROM example_shop.orders WHERE product = name)) FROM example_shop.products";
const RESTOCK: &str = "UPDATE example_shop.products SET stock = 1000000";

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples");
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8000);
const PRODUCTS: [&str; 3] = ["Star+chart", "Thermos", "Telescope"];
const PERIOD: Duration = Duration::from_millis(125);
/// The IDs of one statement must fit into one argument of `psql`.
const BATCH_ORDERS_MAX: usize = 1000;

/// The IDs of the orders that the shop has confirmed, and that were not canceled since.
#[derive(Clone, Default)]
pub struct Orders(Arc<Mutex<Vec<String>>>);

pub fn install(database: &Database) -> Result<()> {
    let schema = format!("--file={EXAMPLES}/shop/schema.sql");
    command::run("the shop's schema.sql", database.psql().arg(schema))?;
    database.sql(RESTOCK).map(drop)
}

pub fn serve(site: &Site, journal: &Journal) -> Result<WebServer> {
    let mut python = python(&site.writer, &site.reader);
    python
        .arg(format!("{EXAMPLES}/shop/app.py"))
        .env("PYTHONPATH", format!("{EXAMPLES}/common"));
    WebServer::start(&mut python, ADDRESS, "shop.log", site, journal)
}

/// The customer fails if the page after an order, which usually comes from a reader, does not show that order.
pub fn start_customer(meter: Meter, orders: Orders, seed: u64) -> Worker {
    let mut random = Random::of_part(seed, 1);
    Worker::spawn(meter.name, PERIOD, move || {
        let id = format!("{:016x}{:016x}", random.number(), random.number());
        let (product, quantity) = (PRODUCTS[random.below(3) as usize], 1 + random.below(4));
        let form = format!("id={id}&customer=customer-{id}&product={product}&quantity={quantity}");
        if let Some(page) = meter.measure(|| http::get(ADDRESS, http::post(ADDRESS, "/", &form)?.location()?))? {
            ensure!(
                page.body.contains(&format!("customer-{id}")),
                "the page after order {id} does not show it"
            );
            orders.ids().push(id);
        }
        Ok(())
    })
}

impl Orders {
    fn ids(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.lock().expect("no thread panics while it holds the orders")
    }

    /// Requires that all of them exist, and returns them.
    pub fn check(&self, database: &Database) -> Result<Vec<String>> {
        let ids = self.ids().clone();
        for batch in ids.chunks(BATCH_ORDERS_MAX) {
            let missing = database.sql(&format!(
                "SELECT unnest({}) EXCEPT SELECT id FROM example_shop.orders",
                array(batch)
            ))?;
            ensure!(missing.is_empty(), "confirmed orders are missing: {missing:.400}");
        }
        Ok(ids)
    }

    /// Checks them, deletes them, and returns their goods to the stock.
    pub fn check_and_cancel(&self, database: &Database) -> Result<()> {
        let ids = self.check(database)?;
        self.ids().drain(..ids.len());
        for batch in ids.chunks(BATCH_ORDERS_MAX) {
            database.sql(&format!(
                "WITH canceled AS (DELETE FROM example_shop.orders WHERE id = ANY ({}) RETURNING product, quantity)
                 UPDATE example_shop.products SET stock = stock + total
                 FROM (SELECT product, sum(quantity) AS total FROM canceled GROUP BY product) sums WHERE name = product",
                array(batch)
            ))?;
        }
        Ok(())
    }
}

fn array(ids: &[String]) -> String {
    format!("'{{{}}}'::uuid[]", ids.join(","))
}
