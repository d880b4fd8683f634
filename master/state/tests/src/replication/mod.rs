//! Repair, rebalancing and the inventory of replicas.

#[cfg(test)]
mod balance;
pub mod inventory;
pub mod repair;
