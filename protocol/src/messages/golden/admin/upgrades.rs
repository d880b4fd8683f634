//! Changing to a newer release.

use crate::messages::golden::*;

pub(crate) fn admins() -> Vec<master::Admin> {
    use master::Admin;
    vec![Admin::UpgradeStatus, Admin::FinishUpgrade { level: 2 }]
}

pub(crate) fn upgrades() -> Vec<String> {
    use master::{Call, MasterLevel, Response, UpgradeStatus};
    let master = |id, known, silent: Option<&str>| MasterLevel {
        id: MasterId(id),
        known,
        silent: silent.map(str::to_owned),
    };
    let status = UpgradeStatus {
        level: 1,
        newest: 300,
        masters: vec![master(3, Some(300), None), master(4, None, Some("x"))],
    };
    let requests: Vec<_> = admins().into_iter().map(Call::Admin).collect();
    let mut all = request_lines(&requests);
    all.extend(lines("master response", &[Response::UpgradeStatus(status)]));
    all
}

pub(crate) fn programs() -> Vec<String> {
    use master::{Admin, Call, Program, ProgramReport, Programs, Response, ServerProgram};
    let program = Program {
        level: 3,
        version: Some("v".to_owned()),
        uptime_ms: Some(4),
    };
    let programs = Programs {
        is_from_leader: true,
        masters: vec![(MasterId(5), program.clone())],
        servers: vec![ServerProgram {
            server: ServerId(6),
            name: "c".to_owned(),
            program: None,
            is_silent: true,
        }],
    };
    let report = ProgramReport {
        server: ServerId(6),
        incarnation: Incarnation([7; 16]),
        program,
    };
    let requests = [
        Call::Chunkserver(master::ChunkserverCall::Program(report)),
        Call::Admin(Admin::Programs),
    ];
    let mut all = request_lines(&requests);
    all.extend(lines("master response", &[Response::Programs(programs)]));
    all
}
