#![no_main]
gabion_fuzz::program!(gabion_fuzz::handshake::TARGET);
