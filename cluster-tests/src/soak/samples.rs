//! Measures processes through `/proc` and their directories. It uses no metrics, so it treats all releases alike.

use super::limits::{CPU, CPU_WINDOW_SAMPLES, DESCRIPTORS, DISK, LOG, MEMORY, THREADS};
use super::verdict::{Point, Rule, Verdict, judge};
use anyhow::{Context as _, Result};
use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};

/// All resources, in the order of reports.
pub const RULES: [Rule; 6] = [MEMORY, DISK, LOG, THREADS, DESCRIPTORS, CPU];

/// One resource of one process over time.
pub struct Curve {
    pub owner: String,
    pub rule: Rule,
    pub points: Vec<Point>,
}

impl Curve {
    pub fn is(&self, owner: &str, rule: &Rule) -> bool {
        self.owner == owner && self.rule.name == rule.name
    }

    pub fn verdict(&self) -> Verdict {
        judge(&self.points, &self.rule)
    }
}

/// The curves of a run.
pub struct Samples {
    scale: f64,
    subjects: Vec<Subject>,
    curves: Vec<Curve>,
    /// The time of the last sample, and the operations until then.
    latest: (f64, u64),
}

/// A process, a directory, or both.
struct Subject {
    name: String,
    process: Option<u32>,
    dir: Option<PathBuf>,
    /// Seconds of CPU time and operations of all loads at the latest samples, oldest first.
    work: VecDeque<(f64, u64)>,
}

impl Samples {
    /// A `scale` above 1 raises the ceilings.
    pub fn new(scale: f64) -> Self {
        Self { scale, subjects: Vec::new(), curves: Vec::new(), latest: (0.0, 0) }
    }

    pub fn watch(&mut self, name: &str, process: Option<u32>, dir: Option<PathBuf>) {
        self.subjects.push(Subject { name: name.to_owned(), process, dir, work: VecDeque::new() });
    }

    pub fn curves(&self) -> &[Curve] {
        &self.curves
    }

    /// Adds a point to each curve. `operations` counts from the start of the run.
    pub fn take(&mut self, seconds: f64, operations: u64) -> Result<()> {
        self.latest = (seconds, operations);
        for subject in &mut self.subjects {
            let values = subject.measure(operations).with_context(|| format!("measure {}", subject.name))?;
            for (rule, value) in values {
                let (owner, point) = (subject.name.clone(), (seconds, value));
                if let Some(curve) = self.curves.iter_mut().find(|curve| curve.is(&owner, &rule)) {
                    curve.points.push(point);
                } else {
                    let rule = Rule { ceiling: rule.ceiling * self.scale.max(1.0), ..rule };
                    self.curves.push(Curve { owner, rule, points: vec![point] });
                }
            }
        }
        Ok(())
    }

    /// The mean load so far, and the highest present value of each resource.
    pub fn progress(&self) -> String {
        let highest = RULES.map(|rule| {
            let curves = self.curves.iter().filter(|curve| curve.rule.name == rule.name);
            let values = curves.filter_map(|curve| curve.points.last()).map(|point| point.1);
            format!("{} {:.0}", rule.name, values.fold(0.0, f64::max))
        });
        let cpu_s: f64 = self.subjects.iter().filter_map(|it| it.work.back()).map(|work| work.0).sum();
        let (seconds, operations) = self.latest;
        let (rate, cores) = (operations as f64 / seconds, cpu_s / seconds);
        format!("{rate:.0} operations/s on {cores:.2} cores; highest {}", highest.join(", "))
    }
}

impl Subject {
    fn measure(&mut self, operations: u64) -> Result<Vec<(Rule, f64)>> {
        let mut values = Vec::new();
        if let Some(id) = self.process {
            let status = fs::read_to_string(format!("/proc/{id}/status"))?;
            // Pages of the program's file come and go with the page cache.
            values.push((MEMORY, (field(&status, "RssAnon:")? + field(&status, "VmSwap:")?) / 1024.0));
            values.push((THREADS, field(&status, "Threads:")?));
            values.push((DESCRIPTORS, fs::read_dir(format!("/proc/{id}/fd"))?.count() as f64));
            let cpu_s = cpu_seconds(id)?;
            self.work.push_back((cpu_s, operations));
            let (cpu_before_s, operations_before) = self.work[0];
            if operations > operations_before {
                values.push((CPU, 1e6 * (cpu_s - cpu_before_s) / (operations - operations_before) as f64));
            }
            if self.work.len() > CPU_WINDOW_SAMPLES {
                self.work.pop_front();
            }
        }
        if let Some(dir) = &self.dir {
            let (logs, others): (Vec<PathBuf>, Vec<PathBuf>) =
                children(dir).into_iter().partition(|path| path.ends_with("oplog") || path.ends_with("log"));
            values.push((DISK, mebibytes(&others)));
            if !logs.is_empty() {
                values.push((LOG, mebibytes(&logs)));
            }
        }
        Ok(values)
    }
}

fn field(status: &str, name: &str) -> Result<f64> {
    let number = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(number.with_context(|| format!("its status has no {name}"))?.parse()?)
}

/// User and system time, including that of ended threads. Linux counts it in hundredths of a second.
fn cpu_seconds(process: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("its stat has no name")?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>()? / 100.0)
}

fn children(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// The size of files and directories. A file that is deleted meanwhile counts as empty.
fn mebibytes(paths: &[PathBuf]) -> f64 {
    let mut total = 0.0;
    for path in paths {
        total += match fs::symlink_metadata(path) {
            Ok(file) if file.is_dir() => mebibytes(&children(path)),
            Ok(file) => file.len() as f64 / 1_048_576.0,
            Err(_) => 0.0,
        };
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_all_curves_and_its_log_counts_apart() {
        let dir = tempfile::tempdir().unwrap();
        for (folder, bytes) in [("data", 1_u64 << 20), ("oplog", 2 << 20)] {
            fs::create_dir(dir.path().join(folder)).unwrap();
            fs::File::create(dir.path().join(folder).join("1")).unwrap().set_len(bytes).unwrap();
        }
        let mut samples = Samples::new(1.0);
        samples.watch("test", Some(std::process::id()), Some(dir.path().to_owned()));
        samples.take(0.0, 0).unwrap();
        samples.take(3.0, 30).unwrap();
        assert_eq!(samples.curves().len(), RULES.len());
        assert!(samples.progress().contains("disk (MiB) 1, log (MiB) 2"), "{}", samples.progress());
    }
}
