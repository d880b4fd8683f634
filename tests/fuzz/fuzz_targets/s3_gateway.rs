#![no_main]
gabion_fuzz::program!(gabion_fuzz::s3_gateway::TARGET);
