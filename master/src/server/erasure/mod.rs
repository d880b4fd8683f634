//! Requests about erasure coding. `workers::encoder` creates stripes, and `workers::repair` repairs and decodes them.
//!
//! | module | subject |
//! |---|---|
//! | `queries` | tells chunkservers and tools about a stripe |
//! | `admin` | the requests of `gabion ec` and of salvage |
//! | `health` | the findings about stripes and policies |

mod admin;
mod health;
mod queries;
