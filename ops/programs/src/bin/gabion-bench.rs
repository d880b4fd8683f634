fn main() -> std::process::ExitCode {
    gabion::run(gabion_bench::main)
}
