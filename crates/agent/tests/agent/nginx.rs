//! Event streams behind a real nginx with its default settings.

use crate::debian::require;
use crate::machine::{Agent, Follower, Machine, assert_exit};
use crate::{share, wait};
use std::net::TcpStream;
use std::process::Command;

#[test]
#[ignore = "needs nginx and curl"]
fn streams_are_not_held_back_and_an_empty_last_event_id_means_none() {
    require(&[("nginx", "nginx"), ("curl", "curl")]);
    let machine = Machine::new();
    let upstream = share::address();
    let proxy = share::address();
    let _a = machine.start("a", &["--http", &upstream]);
    assert_exit(&machine.run("wait --ready --timeout 2m"), 0);
    let directory = machine.path("");
    let temporary: String = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {directory}; "))
        .concat();
    let server =
        format!("server {{ listen {proxy}; location / {{ proxy_pass http://{upstream}; }} }}");
    let settings = format!(
        "daemon off; master_process off; pid {directory}/pid; events {{}} http {{ access_log off; \
         {temporary}{server} }}"
    );
    let settings = machine.write("nginx.conf", settings);
    let _nginx = Agent::spawn_silent(Command::new("nginx").args(["-e", "stderr", "-c", &settings]));
    wait::until("nginx listens", || TcpStream::connect(&proxy).is_ok());

    for (path, change) in [("stream", "event deploy"), ("database/stream", "kv put deploy 1")] {
        let mut curl = Command::new("curl");
        curl.args([
            "-sSN",
            "--max-time",
            "120",
            "--noproxy",
            "*",
            "-H",
            "Last-Event-ID;",
            &format!("http://{proxy}/v1/{path}"),
        ]);
        let mut stream = Follower::spawn(&mut curl);
        assert!(stream.any(|line| line.starts_with("id:")), "{path}");
        assert_exit(&machine.run(change), 0);
        assert!(stream.any(|line| line.contains("deploy")), "{path}");
    }
}
