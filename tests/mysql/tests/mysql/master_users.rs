//! What a restricted master user can do with other accounts.

use std::fs::File;

use anyhow::{Result, ensure};

use crate::{error_of, sql, up};

#[test]
fn a_master_user_takes_over_no_account_with_more_privileges() -> Result<()> {
    let Some(cluster) = up("y-master", &[])? else {
        return Ok(());
    };
    let password = cluster.directory().with_file_name("password");
    std::fs::write(&password, "master-password")?;
    let mut set_master = cluster.borealis_command(&["password", "set-master", "app", "--restricted"]);
    let output = set_master.stdin(File::open(password)?).output()?;
    ensure!(output.status.success(), "{output:?}");
    sql(
        cluster.url(),
        "CREATE USER files, tuner, member, writer, editor; CREATE ROLE mighty; GRANT FILE ON *.* TO files;
         GRANT SYSTEM_VARIABLES_ADMIN ON *.* TO tuner; GRANT SUPER ON *.* TO mighty; GRANT mighty TO member;
         GRANT UPDATE ON *.* TO writer; GRANT INSERT ON mysql.* TO editor; CREATE DATABASE shop",
    )?;
    let master = format!("mysql://app:master-password@127.0.0.1:{}/shop", cluster.port());
    for account in ["files", "tuner", "member", "mighty", "writer", "editor"] {
        for statement in [
            format!("ALTER USER {account} IDENTIFIED BY 'taken'"),
            format!("SET PASSWORD FOR {account} = 'taken'"),
            format!("GRANT {account} TO app"),
            format!("CREATE DEFINER = {account} PROCEDURE own() DO 1"),
        ] {
            let error = error_of(sql(&master, &statement));
            ensure!(error.contains("Access denied"), "{statement}: {error}");
        }
    }
    sql(
        &master,
        "CREATE USER own, near@'10.0.0.0/255.0.0.0'; CREATE ROLE team; GRANT SELECT, UPDATE, PROCESS ON *.* TO own, team;
         GRANT team TO own; ALTER USER own IDENTIFIED BY 'new'; DROP USER own, near@'10.0.0.0/255.0.0.0'",
    )?;
    sql(cluster.url(), "ALTER USER files IDENTIFIED BY 'new'").map(drop)
}
