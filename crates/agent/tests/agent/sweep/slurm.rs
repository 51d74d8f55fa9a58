//! Runs the Slurm batch script on Debian's Slurm, with two nodes on loopback.

use super::{SWEEP, contrib};
use crate::debian::{require, require_root, run};
use crate::machine::Machine;
use crate::share::port;
use crate::wait::Deadline;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The required Debian packages, as `(package, program)`.
const PACKAGES: [(&str, &str); 4] = [
    ("slurmctld", "slurmctld"),
    ("slurmd", "slurmd"),
    ("slurm-client", "sbatch"),
    ("munge", "munged"),
];

/// A local Slurm cluster of two nodes with two cores each. Its daemons are stopped on drop.
struct Slurm<'a> {
    folder: &'a Machine,
    daemons: Vec<Child>,
}

impl Slurm<'_> {
    fn start(folder: &Machine) -> Slurm<'_> {
        let mut slurm = Slurm { folder, daemons: Vec::new() };
        let at = folder.0.display();
        ["state", "n0", "n1"]
            .iter()
            .for_each(|name| fs::create_dir_all(folder.0.join(name)).expect("a directory"));
        // The munge key must not be readable by other users.
        folder.write("key", "0123456789abcdef".repeat(8));
        fs::set_permissions(folder.0.join("key"), fs::Permissions::from_mode(0o600))
            .expect("permissions");
        folder.write("slurm.conf", conf(&folder.0));
        let munge = format!(
            "--foreground --force --key-file={at}/key --socket={at}/munge \
             --pid-file={at}/munge.pid --seed-file={at}/seed --log-file={at}/munge.log"
        );
        slurm.daemon("munged", &munge);
        slurm.until("munge", || {
            fs::exists(folder.0.join("munge")).expect("a directory").then_some(())
        });
        slurm.daemon("slurmctld", "-D");
        slurm.daemon("slurmd", "-D -N n0");
        slurm.daemon("slurmd", "-D -N n1");
        slurm.until("two idle nodes", || {
            let idle = run(&mut slurm.client("sinfo", "-h -t idle -o %D")).ok()?;
            (idle.trim() == "2").then_some(())
        });
        slurm
    }

    /// Returns a command that is configured to use this cluster.
    fn client(&self, program: &str, words: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(words.split_whitespace())
            .env("SLURM_CONF", self.folder.0.join("slurm.conf"))
            .current_dir(&self.folder.0);
        command
    }

    fn daemon(&mut self, program: &str, words: &str) {
        let mut command = self.client(program, words);
        let child =
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.daemons.push(child.unwrap_or_else(|e| panic!("{program}: {e}")));
    }

    /// Polls until `probe` returns a value.
    fn until<T>(&self, what: &str, probe: impl Fn() -> Option<T>) -> T {
        let deadline = Deadline::new();
        loop {
            if let Some(value) = probe() {
                return value;
            }
            let log = fs::read_to_string(self.folder.0.join("slurmctld.log")).unwrap_or_default();
            deadline.pause(format_args!("{what}: {log}"));
        }
    }
}

impl Drop for Slurm<'_> {
    fn drop(&mut self) {
        // Cancel the jobs first, because the processes that run them would outlive the daemons.
        let _ = run(&mut self.client("scancel", "--full --user root"));
        for daemon in self.daemons.iter_mut().rev() {
            crate::machine::kill("-TERM", daemon.id());
            let _ = daemon.wait();
        }
    }
}

fn conf(folder: &Path) -> String {
    let host = fs::read_to_string("/proc/sys/kernel/hostname").expect("a name");
    let host = host.trim().split('.').next().unwrap_or_default();
    let ([control, n0, n1], at) = ([(); 3].map(|()| port()), folder.display());
    format!(
        "ClusterName=bruit\n\
         SlurmctldHost={host}(127.0.0.1)\n\
         SlurmUser=root\n\
         SlurmctldPort={control}\n\
         AuthInfo=socket={at}/munge\n\
         ProctrackType=proctrack/linuxproc\n\
         TaskPlugin=task/none\n\
         MpiDefault=none\n\
         ReturnToService=2\n\
         SchedulerParameters=batch_sched_delay=0,sched_interval=1,sched_min_interval=0\n\
         SelectType=select/cons_tres\n\
         SelectTypeParameters=CR_CPU\n\
         StateSaveLocation={at}/state\n\
         SlurmdSpoolDir={at}/%n\n\
         SlurmctldPidFile={at}/slurmctld.pid\n\
         SlurmdPidFile={at}/%n.pid\n\
         SlurmctldLogFile={at}/slurmctld.log\n\
         SlurmdLogFile={at}/%n.log\n\
         NodeName=n0 NodeHostname={host} NodeAddr=127.0.0.1 Port={n0} CPUs=2 RealMemory=100\n\
         NodeName=n1 NodeHostname={host} NodeAddr=127.0.0.1 Port={n1} CPUs=2 RealMemory=100\n\
         PartitionName=all Nodes=ALL Default=YES State=UP\n"
    )
}

#[test]
#[ignore = "needs root and Slurm"]
fn array_job_matches_single_process_sweep() {
    require_root();
    require(&PACKAGES);
    let folder = Machine::new();
    folder.succeeds(&format!("{SWEEP} --to whole.csv"));
    let slurm = Slurm::start(&folder);
    let script = contrib("slurm/sweep.sbatch");
    let words = SWEEP.strip_prefix("sweep ").expect("a sweep");
    let mut submit = slurm.client(script.to_str().expect("UTF-8"), words);
    submit.env("BRUIT", env!("CARGO_BIN_EXE_bruit")).env("SWEEP", "shards").env("SHARDS", "5");
    let report = run(&mut submit).expect("two jobs are submitted");
    slurm.until("the report job finishes", || {
        let queued = run(&mut slurm.client("squeue", &format!("-h -j {report}")));
        queued.map_or(true, |queued| queued.trim().is_empty()).then_some(())
    });
    for i in 0..5 {
        assert!(
            folder.read(&format!("shards/{i}.csv")).lines().count() > 9,
            "{}",
            folder.read(&format!("shards/{i}.log"))
        );
    }
    assert_eq!(folder.read("shards/report.txt"), folder.succeeds("report whole.csv"));
}

/// A mock `sbatch` that logs its arguments, runs nothing, and prints a job id in the format of a
/// federation.
const FEDERATED: &str = "#!/bin/sh\necho \"$@\" >>calls\necho \"$(wc -l <calls);c1\"\n";

#[test]
fn script_submits_from_an_allocation_and_in_a_federation() {
    let folder = Machine::new();
    // A file that this process has just written may be open in a child of another test, and could
    // not be executed.
    folder.write("sbatch.sh", FEDERATED);
    run(Command::new("install").args(["-m", "755", "sbatch.sh", "sbatch"]).current_dir(&folder.0))
        .expect("an executable");
    let path = format!("{}:{}", folder.0.display(), std::env::var("PATH").expect("a path"));
    let mut script = Command::new(contrib("slurm/sweep.sbatch"));
    // salloc(1) sets `SLURM_JOB_ID`.
    script
        .args(["rumor", "--nodes", "9"])
        .current_dir(&folder.0)
        .env("PATH", path)
        .env("SLURM_JOB_ID", "7");
    assert_eq!(run(&mut script).as_deref(), Ok("2;c1\n"));
    let calls = folder.read("calls");
    let [array, report] = &calls.lines().collect::<Vec<_>>()[..] else {
        panic!("two jobs: {calls}")
    };
    assert!(array.contains("--array=0-3 ") && array.ends_with(" rumor --nodes 9"), "{array}");
    assert!(report.contains("--dependency=afterok:1 "), "{report}");
}
