//! The program `gabion-s3`: serves a directory of a Gabion cluster as an S3 endpoint. `docs/s3.md` is its manual.
