//! Peak memory of a fresh server and of `ebla file`, by the size of the file. Its bytes pass through pipes.

use super::server::{Server, peak_mib};
use super::{Args, BUCKET, MIB, content, print_head, print_row};
use anyhow::{Context as _, Result, ensure};
use std::io::{Read as _, Write as _};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::thread;
use std::time::Duration;

/// The size of the smaller file.
const BASE_MIB: usize = 50;

const SAMPLE_EVERY: Duration = Duration::from_millis(2);

const FIGURES: [&str; 5] = [
    "server, at first",
    "server, after the put",
    "server, after the get",
    "`ebla file put`",
    "`ebla file get`",
];

pub async fn peaks(args: &Args) -> Result<()> {
    let (base, huge) = (transfer(args, BASE_MIB).await?, transfer(args, args.huge_mib as usize).await?);
    print_head("Peak RSS, MiB", [&format!("File of {} MiB", args.huge_mib), &format!("Of {BASE_MIB} MiB")]);
    for (row, what) in FIGURES.into_iter().enumerate() {
        print_row(what, [huge[row], base[row]], 0);
    }
    Ok(())
}

/// Puts and gets one file. Gives the [`FIGURES`].
async fn transfer(args: &Args, size_mib: usize) -> Result<[f64; 5]> {
    let (server, master) = Server::start_ebla(args).await?;
    let command = |words: &[&str]| {
        let mut command = Command::new(&args.ebla);
        command.args(["--endpoints", &master, "file"]).args(words);
        command
    };
    let pieces = || (0..size_mib).map(|number| content::bytes(number, MIB));
    let at_first = peak_mib(server.process)?;
    let put = peak_of(command(&["put", BUCKET, "one", "-"]), |mut input, mut output| {
        pieces().try_for_each(|piece| input.write_all(piece))?;
        drop(input);
        output.read_to_end(&mut Vec::new())?;
        Ok(())
    })?;
    let after_put = peak_mib(server.process)?;
    let get = peak_of(command(&["get", BUCKET, "one"]), |_, mut output| {
        let mut buffer = vec![0; MIB];
        for piece in pieces() {
            output.read_exact(&mut buffer)?;
            ensure!(buffer == piece, "the file has other bytes than were put");
        }
        ensure!(output.read(&mut buffer)? == 0, "the file has more bytes than were put");
        Ok(())
    })?;
    Ok([at_first, after_put, peak_mib(server.process)?, put, get])
}

/// Reads the peak of a command while `talk` serves its pipes. The peak that `wait4` reports includes our own memory.
fn peak_of(
    mut command: Command,
    talk: impl FnOnce(ChildStdin, ChildStdout) -> Result<()> + Send,
) -> Result<f64> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (input, output) = child.stdin.take().zip(child.stdout.take()).expect("both were asked to be pipes");
    let mut peak = f64::NAN;
    let talked = thread::scope(|scope| {
        let talking = scope.spawn(|| talk(input, output));
        while !talking.is_finished() {
            // An ended process has no peak.
            peak = peak_mib(child.id()).unwrap_or(peak);
            thread::sleep(SAMPLE_EVERY);
        }
        talking.join().expect("serving the pipes does not panic")
    });
    let status = child.wait()?;
    talked.with_context(|| format!("run {command:?} ({status})"))?;
    ensure!(status.success(), "{command:?} has failed ({status})");
    Ok(peak)
}
