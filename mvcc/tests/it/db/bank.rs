//! Transfers between accounts. Their number determines the whole state, so any process can check a reader.

use varve_mvcc::{Db, Result};

const ACCOUNTS: usize = 1500;
const MOVES_PER_TRANSFER: usize = 20;
const COUNT: &str = "transfers";

/// The balances after a number of transfers.
pub(super) struct Bank {
    pub transfers: u64,
    balances: Vec<i64>,
}

fn key(account: usize) -> String {
    format!("account/{account:040}")
}

/// It is too long for the index, and its length varies.
fn value(balance: i64) -> String {
    format!("{balance};").repeat(40)
}

impl Bank {
    pub(super) fn after(transfers: u64) -> Self {
        let mut bank = Self {
            transfers: 0,
            balances: vec![1000; ACCOUNTS],
        };
        while bank.transfers < transfers {
            bank.advance();
        }
        bank
    }

    /// Creates the accounts if necessary.
    pub(super) fn of(db: &Db) -> Self {
        let stored = transfers_in(db).unwrap();
        let bank = Self::after(stored.unwrap_or(0));
        if stored.is_none() {
            bank.store(db, (0..ACCOUNTS).collect());
        }
        bank
    }

    /// Returns the accounts that changed.
    fn advance(&mut self) -> Vec<usize> {
        let mut random = fastrand::Rng::with_seed(self.transfers);
        self.transfers += 1;
        let one = |_| {
            let (accounts, amount) = (
                [(); 2].map(|()| random.usize(..ACCOUNTS)),
                random.i64(0..900),
            );
            self.balances[accounts[0]] -= amount;
            self.balances[accounts[1]] += amount;
            accounts
        };
        (0..MOVES_PER_TRANSFER).flat_map(one).collect()
    }

    fn store(&self, db: &Db, accounts: Vec<usize>) {
        let mut tx = db.begin().unwrap();
        for account in accounts {
            tx.put(key(account), value(self.balances[account])).unwrap();
        }
        tx.put(COUNT, self.transfers.to_string()).unwrap();
        tx.commit().unwrap();
    }

    pub(super) fn transfer(&mut self, db: &Db) {
        let changed = self.advance();
        self.store(db, changed);
    }

    /// Replaces, and tries to reuse, zero and truncate, the space of every earlier state.
    pub(super) fn churn(&mut self, db: &Db) {
        for _ in 0..3 {
            self.transfer(db);
            self.store(db, (0..ACCOUNTS).collect());
            db.compact(db.revision()).unwrap();
            db.flush().unwrap();
        }
        db.reclaim().unwrap();
    }
}

pub(super) fn transfers_in(db: &Db) -> Result<Option<u64>> {
    let parse = |count: &[u8]| str::from_utf8(count).unwrap().parse().unwrap();
    Ok(db.get(COUNT)?.as_deref().map(parse))
}

/// Checks every account and every row, and returns the number of transfers.
pub(super) fn audit(db: &Db) -> std::result::Result<u64, String> {
    let read = || {
        let pairs = db.prefix("account/")?.collect::<Result<Vec<_>>>()?;
        db.verify()?;
        transfers_in(db).map(|transfers| (transfers, pairs))
    };
    let (transfers, pairs) = read().map_err(|error| error.to_string())?;
    let bank = Bank::after(transfers.ok_or("there are no accounts")?);
    let pair = |(account, balance): (_, &i64)| (key(account).into(), value(*balance).into());
    let is_exact = pairs
        .into_iter()
        .eq(bank.balances.iter().enumerate().map(pair));
    let wrong = || format!("wrong balances after {} transfers", bank.transfers);
    is_exact.then_some(bank.transfers).ok_or_else(wrong)
}
