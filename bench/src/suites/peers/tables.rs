//! The result as markdown: for each scenario a table of throughput, and one of latency, CPU time and errors.

use super::database::Kind;
use super::turn::{Line, Turn};
use super::workload::Scenario;
use crate::report::millis;

/// Prints the tables of all scenarios that have lines.
pub fn print(lines: &mut [Line], kinds: &[Kind]) {
    lines.sort_by_key(|line| line.workload);
    println!(
        "\nA workload is named by its call and its number of callers. A set is synced on the only copy, and a"
    );
    println!("replicated set on two of three copies. CPU time is that of all servers of a database.");
    for lines in lines.chunk_by(|one, other| one.workload.scenario == other.workload.scenario) {
        let title = match lines[0].workload.scenario {
            Scenario::Separate => "Separate clients",
            Scenario::Thin => "Separate thin clients",
            Scenario::Shared => "One shared client",
            Scenario::Large => "Large data, separate clients",
            Scenario::Text => "Large data of text, separate clients",
            Scenario::Pinned => "One server on one core, separate clients",
            Scenario::Skewed => "A hot counter and aged queues, separate clients",
            Scenario::Ycsb => "YCSB, separate clients",
        };
        print_section(title, lines, kinds);
    }
}

/// Prints throughput and costs of some lines with the same data.
pub fn print_section(title: &str, lines: &[Line], kinds: &[Kind]) {
    println!("\n### {title}: {} rows of {} bytes\n", lines[0].data.rows, lines[0].data.value_bytes);
    let takes_part = |kind: &Kind| lines.iter().any(|line| line.per_second(*kind).is_some());
    print_throughput(lines, &kinds.iter().copied().filter(takes_part).collect::<Vec<_>>());
    print_costs(lines);
}

/// Prints how evenly the callers were served. One that starves has no call.
pub fn print_fairness(lines: &[Line]) {
    println!("\n| | | fewest calls of a caller | mean | longest call, ms |\n|---|---|---:|---:|---:|");
    for Line { workload, results, .. } in lines {
        for Turn { kind, measured, fewest_calls, longest, .. } in results {
            let (mean, longest) = (measured.count as f64 / workload.callers as f64, longest.as_millis());
            println!("| {} | {} | {fewest_calls} | {mean:.1} | {longest} |", workload.name(), kind.name());
        }
    }
}

fn print_throughput(lines: &[Line], kinds: &[Kind]) {
    let peers = kinds.strip_prefix(&[Kind::Ebla]).unwrap_or_default();
    let rates = kinds.iter().map(|kind| format!("{} per s", kind.name()));
    let heads: Vec<_> = rates.chain(peers.iter().map(|peer| format!("Ebla / {}", peer.name()))).collect();
    println!("| | copies | {} |\n|---|---:|{}", heads.join(" | "), "---:|".repeat(heads.len()));
    for line in lines {
        let rate = |kind: &Kind| Some(format!("{:.0}", line.per_second(*kind)?));
        let ratio =
            |peer: &Kind| Some(format!("{:.2}", line.per_second(Kind::Ebla)? / line.per_second(*peer)?));
        let cells = kinds.iter().map(rate).chain(peers.iter().map(ratio));
        let cells: Vec<_> = cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect();
        println!("| {} | {} | {} |", line.workload.name(), line.workload.copies(), cells.join(" | "));
    }
}

fn print_costs(lines: &[Line]) {
    println!("\n| | | p50 ms | p99 ms | CPU µs per call | errors |\n|---|---|---:|---:|---:|---:|");
    for line in lines {
        for Turn { kind, measured, cpu_time, errors, .. } in &line.results {
            let (p50, p99) = (millis(measured, 50.0), millis(measured, 99.0));
            let cpu_us = cpu_time.as_secs_f64() * 1e6 / measured.count as f64;
            println!(
                "| {} | {} | {p50} | {p99} | {cpu_us:.1} | {errors} |",
                line.workload.name(),
                kind.name()
            );
        }
    }
}
