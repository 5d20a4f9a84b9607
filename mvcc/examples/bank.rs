//! Transfers between accounts. A transfer that fails halfway leaves no trace.
//!
//! `cargo run -p varve-mvcc --example bank`

use varve_mvcc::{Db, Transaction};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn add(tx: &mut Transaction<'_>, account: &str, amount: i64) -> Result<()> {
    let stored = tx.get(account)?.ok_or("no such account")?;
    let balance = str::from_utf8(&stored)?.parse::<i64>()? + amount;
    if balance < 0 {
        return Err("insufficient funds".into());
    }
    Ok(tx.put(account, balance.to_string())?)
}

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
fn main() -> Result<()> {
    let db = Db::in_memory()?;
    db.put("account/ada", "100")?;
    db.put("account/bob", "0")?;

    for amount in [40, 500] {
        let transfer = db.try_transaction(|tx| {
            add(tx, "account/bob", amount)?;
            add(tx, "account/ada", -amount)
        });
        match transfer {
            Ok(()) => println!("transfer of {amount} committed"),
            Err(error) => println!("transfer of {amount} rolled back: {error}"),
        }
    }

    for pair in db.prefix("account/")? {
        let (account, balance) = pair?;
        println!("{}: {}", account.escape_ascii(), balance.escape_ascii());
    }
    Ok(())
}
