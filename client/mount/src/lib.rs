//! Mounts a directory of a Gabion cluster through FUSE.
