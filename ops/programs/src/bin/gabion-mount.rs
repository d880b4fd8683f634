fn main() -> std::process::ExitCode {
    gabion_mount::main()
}
