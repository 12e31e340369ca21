//! Maps the options, indexes and constraints in `CREATE TABLE` and `ALTER TABLE`.

use std::ops::Range;

use crate::error::Problem;
use crate::literals;
use crate::report::{Report, excerpt};
use crate::statement::{Statement, is_one_of, quoted_name};
use crate::variables::Server;

const INDEX_WORDS: &str = "KEY|INDEX|UNIQUE|PRIMARY|FULLTEXT|SPATIAL|CONSTRAINT";
const OPTIONS_OF_MYSQL: &str = "SECONDARY_ENGINE|AUTOEXTEND_SIZE";
/// The options that are removed, each with the reason.
const SKIPPED_OPTIONS: [(&str, &str); 4] = [
    ("KEY_BLOCK_SIZE|COMPRESSION", "the storage compresses all pages"),
    ("ENCRYPTION|ENCRYPTED|ENCRYPTION_KEY_ID", ENCRYPTION_ADVICE),
    ("TABLESPACE", "each table has its own tablespace"),
    (OPTIONS_OF_MYSQL, "MariaDB has no such option"),
];
pub(crate) const ENCRYPTION_ADVICE: &str = "encryption applies to a whole cluster";

/// The definition of one table.
pub(crate) struct Table<'s, 'a> {
    pub(crate) statement: &'s mut Statement<'a>,
    pub(crate) report: &'s mut Report,
    /// The token with its name.
    pub(crate) name: usize,
    pub(crate) server: Server,
    pub(crate) is_cluster_encrypted: bool,
}

impl Table<'_, '_> {
    pub(crate) fn adapt_creation(&mut self) -> Result<(), Problem> {
        let mut options = self.name + 1..self.statement.all().end;
        if let Some(list) = self.statement.enclosed(options.start) {
            options.start = list.end + 1;
            let items = self.statement.items(list);
            for item in &items {
                self.adapt_item(item.clone(), &items)?;
            }
            self.statement.close_gaps(&items);
        }
        options.end = self
            .statement
            .find(options.clone(), "SELECT|AS|LIKE|;")
            .unwrap_or(options.end);
        self.adapt_options(options)
    }

    pub(crate) fn adapt_alteration(&mut self) -> Result<(), Problem> {
        let all = self.statement.all();
        let end = self.statement.find(all.clone(), ";").unwrap_or(all.end);
        let items = self.statement.items(self.name + 1..end);
        for item in &items {
            match self
                .statement
                .is(item.start, "ADD|MODIFY|CHANGE|DROP|RENAME|ALTER|DISCARD|IMPORT")
            {
                true => self.adapt_item(item.clone(), &[])?,
                false => self.adapt_options(item.clone())?,
            }
        }
        self.statement.close_gaps(&items);
        Ok(())
    }

    fn adapt_options(&mut self, range: Range<usize>) -> Result<(), Problem> {
        let Table {
            statement,
            report,
            server,
            is_cluster_encrypted,
            ..
        } = self;
        let is_for_mariadb = *server == Server::Mariadb;
        for at in Vec::from_iter(statement.outer(range)) {
            let (name, value) = (statement.value(at).to_ascii_uppercase(), statement.after(at + 1, "="));
            let is_option = statement.is(at + 1, "=") || statement.is(at, "TABLESPACE|KEY_BLOCK_SIZE");
            if statement.is(at, "ROW_FORMAT") && statement.is(value, "COMPRESSED") {
                statement.replace(value, "DYNAMIC");
                report.map(
                    "ROW_FORMAT=COMPRESSED",
                    "ROW_FORMAT=DYNAMIC; the storage compresses all pages",
                );
            } else if is_for_mariadb
                && statement.is(at, "WITH PARSER")
                && is_one_of(statement.value(at + 2), "ngram|mecab")
            {
                return Err(Problem::Parser(statement.value(at + 2).to_string()));
            } else if is_option
                && !*is_cluster_encrypted
                && is_one_of(&name, "ENCRYPTION|ENCRYPTED")
                && is_one_of(statement.value(value), "Y|YES")
            {
                return Err(Problem::Encryption);
            } else if is_option
                && (is_for_mariadb || !is_one_of(&name, OPTIONS_OF_MYSQL))
                && let Some((_, reason)) = SKIPPED_OPTIONS.iter().find(|(names, _)| is_one_of(&name, names))
            {
                report.skip(&format!("{name}={}", statement.value(value)), reason);
                statement.remove(at..value + 1);
            }
        }
        Ok(())
    }

    /// Adapts a column, an index or a constraint. `siblings` are all of them, if the statement has them.
    fn adapt_item(&mut self, item: Range<usize>, siblings: &[Range<usize>]) -> Result<(), Problem> {
        if self.server == Server::Mysql {
            // An index may have a `KEY_BLOCK_SIZE`.
            if self.statement.is(self.statement.after(item.start, "ADD"), INDEX_WORDS) {
                self.adapt_options(item)?;
            }
            return Ok(());
        }
        let statement = &mut *self.statement;
        let has = |pattern| statement.find(item.clone(), pattern).is_some();
        let clause = |words| {
            item.clone()
                .find(|at| statement.mysql_clause(*at).as_deref() == Some(words))
        };
        let (first, invisible) = (statement.after(item.start, "ADD"), clause("INVISIBLE"));
        if statement.is(first, "CONSTRAINT|CHECK") && has("CHECK") {
            if has("NOT ENFORCED") || clause("NOT ENFORCED").is_some() {
                let subject = format!("constraint {}", self.qualified(first + 1));
                self.report
                    .skip(&subject, "it is NOT ENFORCED, and MariaDB would enforce it");
                self.statement.remove(item.clone());
            }
        } else if statement.is(first, INDEX_WORDS) {
            if let Some(at) = invisible {
                statement.replace(at, " IGNORED ");
                self.report.map("INVISIBLE index", "IGNORED");
            }
            return self.adapt_index(item, siblings);
        } else if let Some(at) = invisible.filter(|_| !has("NOT NULL") || has("DEFAULT|AUTO_INCREMENT")) {
            statement.replace(at, " INVISIBLE ");
            self.report.map("INVISIBLE column", "MariaDB's INVISIBLE");
        } else if !siblings.is_empty()
            && let Some(at) = statement.find(item.clone(), "VIRTUAL|STORED NOT NULL")
        {
            self.map_generated_not_null(item.clone(), at + 1);
        }
        literals::adapt(self.statement, item, self.name, self.report)
    }

    /// MariaDB has no `NOT NULL` for a generated column.
    fn map_generated_not_null(&mut self, item: Range<usize>, at: usize) {
        let statement = &mut *self.statement;
        statement.remove(at..at + 2);
        let last = item.end - 1;
        statement.replace(
            last,
            [
                statement.current(last),
                b" CHECK (",
                statement.raw(item.start),
                b" IS NOT NULL)",
            ]
            .concat(),
        );
        self.report.map("NOT NULL on a generated column", "a CHECK constraint");
    }

    fn adapt_index(&mut self, item: Range<usize>, siblings: &[Range<usize>]) -> Result<(), Problem> {
        let opening = self.statement.find(item.clone(), "(");
        let Some(list) = opening.and_then(|at| self.statement.enclosed(at)) else {
            return Ok(());
        };
        self.adapt_options(list.end + 1..item.end)?;
        let (name, parts) = (list.start - 2, self.statement.items(list));
        let expressions = Vec::from_iter(parts.iter().filter_map(|part| self.statement.enclosed(part.start)));
        if expressions.is_empty() {
            return Ok(());
        }
        let subject = format!("functional index {}", self.qualified(name));
        if self.statement.find(item.clone(), "UNIQUE").is_none() {
            self.report.skip(
                &subject,
                "MariaDB has none; index a generated column, and name that in queries",
            );
            self.statement.remove(item);
            return Ok(());
        }
        let mut columns = Vec::new();
        for (number, expression) in expressions.into_iter().enumerate() {
            let definition = self.generated_column(expression.clone(), siblings);
            let definition = definition.ok_or_else(|| Problem::UniqueExpression(self.qualified(name)))?;
            let column = quoted_name(&format!("{:.54}_part_{}", self.statement.value(name), number + 1));
            columns.extend([column.as_bytes(), b" ", &definition, b", "].concat());
            self.statement.remove(expression.start..expression.end + 1);
            self.statement.replace(expression.start - 1, column);
        }
        columns.extend(self.statement.raw(item.start));
        self.statement.replace(item.start, columns);
        self.report
            .map(&subject, "a unique index on an invisible generated column");
        Ok(())
    }

    /// The definition of a column for an expression whose type is known, because it is that of its only argument.
    fn generated_column(&self, expression: Range<usize>, siblings: &[Range<usize>]) -> Option<Vec<u8>> {
        let statement = &*self.statement;
        let mut argument = expression.clone();
        while statement.is(argument.start, "lower|upper|trim|ltrim|rtrim (") {
            argument = statement
                .enclosed(argument.start + 1)
                .filter(|inner| inner.end + 1 == argument.end)?;
        }
        let name = (argument.len() == 1).then(|| statement.value(argument.start))?;
        let column = siblings.iter().find(|item| {
            statement.value(item.start).eq_ignore_ascii_case(&name) && statement.is(item.start + 1, "varchar (")
        })?;
        let mut tokens = Vec::from_iter(column.start + 1..column.start + 5);
        for attribute in ["CHARACTER SET", "CHARSET", "COLLATE"] {
            if let Some(at) = statement.find(column.start + 5..column.end, attribute) {
                tokens.extend(at..=statement.after(at, attribute));
            }
        }
        let data_type = Vec::from_iter(tokens.into_iter().map(|at| statement.current(at))).join(&b' ');
        let expression = Vec::from_iter(expression.map(|at| statement.raw(at))).concat();
        Some([&data_type[..], b" AS (", &expression, b") VIRTUAL INVISIBLE"].concat())
    }

    fn qualified(&self, at: usize) -> String {
        excerpt(format!("{}.{}", self.statement.value(self.name), self.statement.value(at)).as_bytes())
    }
}
