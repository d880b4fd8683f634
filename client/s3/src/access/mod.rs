//! Who may do what: access keys, policies and ACLs.

pub(crate) mod acl;
pub(crate) mod adoption;
pub(crate) mod keys;
pub(crate) mod policy;
pub(crate) mod records;
pub(crate) mod rights;
