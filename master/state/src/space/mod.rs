//! Answers operators' questions about space. Nothing here changes a row. `docs/design/scale.md` explains the design.
//!
//! | module | subject |
//! |---|---|
//! | [`quotas`] | lists quotas with their use |

pub mod quotas;
