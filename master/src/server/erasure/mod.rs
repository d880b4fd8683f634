//! The leader's part in erasure coding. Stripes are repaired and decoded by `background::repair`, and read through `access`.
//!
//! | module | subject |
//! |---|---|
//! | `encoder` | the task that begins, commits and abandons stripes |
//! | `orders` | the orders to build and check shards, and their results |
//! | `queries` | tells chunkservers and tools about a stripe |
//! | `admin` | the requests of `gabion ec` and of salvage |
//! | `health` | the findings about stripes and policies |

mod admin;
pub(super) mod encoder;
mod health;
pub(super) mod orders;
mod queries;
