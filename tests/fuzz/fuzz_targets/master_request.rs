#![no_main]
gabion_fuzz::program!(gabion_fuzz::master_request::TARGET);
