//! Tests of whole masters in virtual time. They send their requests over simulated TCP.

mod access;
mod balance;
mod batches;
mod cluster;
mod conditions;
mod erasure;
mod fake;
mod files;
mod health;
mod large_fleets;
mod levels;
mod merges;
mod operators;
mod paths;
mod reads;
mod records;
mod repair;
mod room;
mod scrubs;
mod seats;
mod servers;
mod starts;
mod undecodable;
mod workers;
