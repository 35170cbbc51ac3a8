//! Calls commands of the CLI as a user's script would: arguments in, exit code, stdout and
//! stderr out.

use crate::binary;
use crate::cluster::{eventually, free_addresses};
use anyhow::{Context as _, Result};
use ebla_tiers::{DEADLINE, size};
use serde_json::Value;
use std::fmt;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// Exit codes that scripts rely on.
pub mod exit {
    /// Done.
    pub const OK: i32 = 0;
    /// Failed, for a definite reason.
    pub const FAILED: i32 = 1;
    /// Not understood.
    pub const USAGE: i32 = 2;
    /// No such row, table or tablet.
    pub const NOT_FOUND: i32 = 3;
    /// No answer came in time.
    pub const UNAVAILABLE: i32 = 4;
    /// Ended by the user.
    pub const INTERRUPTED: i32 = 130;
}

/// Commands that move many bytes. A busy machine can exceed their default timeout.
const BULK: [&[&str]; 5] = [&["load"], &["export"], &["log", "load"], &["file", "get"], &["file", "put"]];

/// The CLI with its endpoints.
#[derive(Clone)]
pub struct Cli {
    endpoints: String,
    patience: Duration,
    environment: Vec<(&'static str, String)>,
    /// None: the one under test.
    program: Option<PathBuf>,
}

impl Cli {
    /// Talks to these, `HOST:PORT,...`.
    #[must_use]
    pub fn new(endpoints: &str) -> Self {
        let (patience, environment, program) = (DEADLINE, Vec::new(), None);
        Self { endpoints: endpoints.to_owned(), patience, environment, program }
    }

    /// Has no cluster: its endpoint is a reserved port without a listener.
    #[must_use]
    pub fn offline() -> Self {
        Self::new(&free_addresses(1)[0])
    }

    /// The same with further variables in the environment of its commands.
    #[must_use]
    pub fn with_environment(mut self, variables: &[(&'static str, String)]) -> Self {
        self.environment.extend_from_slice(variables);
        self
    }

    /// The same for commands that take longer.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// The same with the commands of another program.
    #[must_use]
    pub fn with_program(self, program: &Path) -> Self {
        Self { program: Some(program.to_owned()), ..self }
    }

    /// Runs a command.
    ///
    /// # Panics
    /// When the program cannot be run or does not end.
    #[must_use]
    pub fn run(&self, args: &[&str]) -> Output {
        self.run_with_input(args, b"")
    }

    /// Runs a command with something on its stdin. Loads, exports and transfers of files get a generous timeout,
    /// unless `args` has one.
    ///
    /// # Panics
    /// When the program cannot be run or does not end.
    #[must_use]
    pub fn run_with_input(&self, args: &[&str], input: &[u8]) -> Output {
        let program = match &self.program {
            Some(program) => program.as_path(),
            None => binary::ebla(),
        };
        let needs_timeout = BULK.iter().any(|command| args.starts_with(command))
            && !args.iter().any(|arg| arg.starts_with("--timeout"));
        let mut child = Command::new(program)
            .args(args)
            .args(needs_timeout.then(|| format!("--timeout={}s", DEADLINE.as_secs() / 2)))
            .env("EBLA_ENDPOINTS", &self.endpoints)
            .env("EBLA_TIMEOUT", default_timeout())
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program under test can be started");
        let mut stdin = child.stdin.take().expect("stdin was asked to be a pipe");
        let stdout = collect(child.stdout.take().expect("stdout was asked to be a pipe"));
        let stderr = collect(child.stderr.take().expect("stderr was asked to be a pipe"));
        let [stdout, stderr] = thread::scope(|scope| {
            if input.is_empty() {
                drop(stdin);
            } else {
                // A command that needs no input may close it first.
                scope.spawn(move || drop(stdin.write_all(input)));
            }
            [stdout, stderr].map(|pipe| {
                pipe.recv_timeout(self.patience).unwrap_or_else(|_| {
                    let _ = child.kill();
                    panic!("`ebla {}` does not end", args.join(" "))
                })
            })
        });
        let code = child.wait().expect("a child can be waited for").code().unwrap_or(-1);
        let stderr = String::from_utf8_lossy(&stderr).into_owned();
        Output { command: args.join(" "), code, stdout, stderr }
    }

    /// Runs a command and gives its JSON.
    ///
    /// # Panics
    /// When it does not succeed.
    #[must_use]
    pub fn json(&self, args: &[&str]) -> Value {
        self.run(&[args, &["-o", "json"]].concat()).expect(exit::OK).json()
    }

    /// Runs a command that must time out, and name the cause with these words. On a busy machine the timeout
    /// can expire before any server answers. Then it doubles.
    ///
    /// # Panics
    /// When the command ends in another way, or never names the cause.
    pub fn assert_times_out(&self, args: &[&str], mut timeout_s: u64, words: &[&str]) {
        loop {
            let timeout = format!("--timeout={timeout_s}s");
            let output = self.run(&[args, &[timeout.as_str()]].concat()).expect(exit::UNAVAILABLE);
            let said = output.stderr.to_lowercase();
            if words.iter().all(|word| said.contains(&word.to_lowercase())) {
                return;
            }
            timeout_s *= 2;
            assert!(timeout_s < DEADLINE.as_secs() / 2, "one of {words:?} is missing from {output}");
        }
    }

    /// Runs a command that prints a list; none when it fails.
    #[must_use]
    pub fn list(&self, args: &[&str]) -> Option<Vec<Value>> {
        let output = self.run(&[args, &["-o", "json"]].concat());
        if output.code != exit::OK {
            return None;
        }
        serde_json::from_slice(&output.stdout).ok()
    }
}

/// The timeout of a command that names none. Only the full tiers check that the product's default suffices.
fn default_timeout() -> String {
    format!("{}s", size(DEADLINE.as_secs() / 2, 10))
}

/// Delivers all bytes of a pipe once the command has ended.
fn collect(mut pipe: impl Read + Send + 'static) -> Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let _ = pipe.read_to_end(&mut bytes);
        let _ = sender.send(bytes);
    });
    receiver
}

/// A command that continues until it is ended, and the lines that it has printed: JSON, or text.
pub struct Running {
    child: Child,
    lines: Arc<Mutex<Vec<Value>>>,
}

impl Cli {
    /// As [`Self::json`], with the words of a line.
    #[expect(clippy::must_use_candidate, reason = "most lines are run for their effect")]
    pub fn line(&self, line: &str) -> Value {
        self.json(&line.split(' ').collect::<Vec<_>>())
    }

    /// The error of a line that must fail.
    #[must_use]
    pub fn refusal(&self, line: &str) -> Value {
        let output = self.run(&line.split(' ').chain(["-o", "json"]).collect::<Vec<_>>());
        assert_ne!(output.code, exit::OK, "{output}");
        output.error()
    }

    /// Starts a command that does not end by itself.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn spawn(&self, args: &[&str]) -> Result<Running> {
        self.spawn_program(binary::ebla(), args)
    }

    /// Starts another program that finds the cluster as commands do.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn spawn_program(&self, program: &Path, args: &[&str]) -> Result<Running> {
        let mut child = Command::new(program)
            .args(args)
            .env("EBLA_ENDPOINTS", &self.endpoints)
            .env("EBLA_TIMEOUT", default_timeout())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let out = BufReader::new(child.stdout.take().context("stdout is a pipe")?);
        let lines: Arc<Mutex<Vec<Value>>> = Arc::default();
        let shared = Arc::clone(&lines);
        thread::spawn(move || {
            for line in out.lines().map_while(|line| line.ok()) {
                let parsed = serde_json::from_str(&line).unwrap_or(Value::String(line));
                shared.lock().expect("no holder panics").push(parsed);
            }
        });
        Ok(Running { child, lines })
    }
}

impl Running {
    /// Types a line into it.
    ///
    /// # Errors
    /// When it has ended.
    pub fn say(&mut self, line: &str) -> Result<()> {
        let stdin = self.child.stdin.as_mut().context("stdin is a pipe")?;
        writeln!(stdin, "{line}").context("it takes what is typed")
    }

    /// Waits for so many lines.
    ///
    /// # Errors
    /// When they do not come.
    pub fn wait_for_lines(&self, count: usize) -> Result<()> {
        self.wait_until(|lines| lines.len() >= count)
    }

    /// Waits until the lines are as wanted.
    ///
    /// # Errors
    /// When they do not become so.
    pub fn wait_until(&self, mut wanted: impl FnMut(&[Value]) -> bool) -> Result<()> {
        let is_done = || wanted(&self.lines.lock().expect("no holder panics"));
        eventually("the command prints what is wanted", DEADLINE, is_done)
            .with_context(|| format!("{:#?}", self.lines.lock().expect("no holder panics")))?;
        Ok(())
    }

    /// Ends it; gives everything that it printed.
    ///
    /// # Errors
    /// When it cannot be ended.
    pub fn end(mut self) -> Result<Vec<Value>> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(self.lines.lock().expect("no holder panics").clone())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// What a command left behind.
pub struct Output {
    /// For messages.
    command: String,
    /// Its exit code; -1 when a signal ended it.
    pub code: i32,
    /// Data.
    pub stdout: Vec<u8>,
    /// Everything else.
    pub stderr: String,
}

impl Output {
    /// Insists on an exit code.
    ///
    /// # Panics
    /// When it ended with another.
    #[must_use]
    pub fn expect(self, code: i32) -> Self {
        assert_eq!(self.code, code, "exit code of {self}");
        self
    }

    /// Insists on words in what it said on stderr, whatever their case.
    ///
    /// # Panics
    /// When one is missing.
    #[must_use]
    pub fn saying(self, words: &[&str]) -> Self {
        let said = self.stderr.to_lowercase();
        for word in words {
            assert!(said.contains(&word.to_lowercase()), "{word:?} is missing from {self}");
        }
        self
    }

    /// The command, without the program.
    #[must_use]
    pub fn command(&self) -> &str {
        &self.command
    }

    /// Stdout as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Stdout as one JSON value.
    ///
    /// # Panics
    /// When it is none.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.stdout).unwrap_or_else(|error| panic!("{error} in {self}"))
    }

    /// Stdout as one JSON value a line.
    ///
    /// # Panics
    /// When a line is none.
    #[must_use]
    pub fn json_lines(&self) -> Vec<Value> {
        let parse =
            |line: &str| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in {line}"));
        self.text().lines().map(parse).collect()
    }

    /// The error as JSON mode prints it on stderr.
    ///
    /// # Panics
    /// When there is none.
    #[must_use]
    pub fn error(&self) -> Value {
        let parsed = self.stderr.lines().rev().find_map(|line| serde_json::from_str(line).ok());
        parsed.unwrap_or_else(|| panic!("no JSON error in {self}"))
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stdout: String = self.text().chars().take(2_000).collect();
        write!(f, "`ebla {}` -> {}\nstdout: {stdout}\nstderr: {}", self.command, self.code, self.stderr)
    }
}
