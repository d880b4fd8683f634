use gabion as _;

fn main() -> std::process::ExitCode {
    gabion_web::main()
}
