#![no_main]
gabion_fuzz::program!(gabion_fuzz::frames::TARGET);
