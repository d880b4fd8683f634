//! Hard links, special files, exact times, files without a name, names that are not UTF-8, and copies that share chunks.

mod calls;
mod other_clients;
mod programs;
