#![no_main]
gabion_fuzz::program!(gabion_fuzz::status_port::TARGET);
