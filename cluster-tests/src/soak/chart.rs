//! The curves as CSV, and as an SVG with a row for each process and a column for each resource.

use super::samples::{Curve, RULES};
use super::verdict::{Verdict, peak};
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// The size of a plot in pixels.
const WIDTH: f64 = 220.0;
const HEIGHT: f64 = 90.0;

/// The space around a plot, for its labels.
const MARGIN: f64 = 50.0;

pub fn csv(curves: &[Curve]) -> String {
    let mut text = "process,curve,seconds,value\n".to_owned();
    for Curve { owner, rule, points } in curves {
        for (seconds, value) in points {
            let _ = writeln!(text, "{owner},{},{seconds:.0},{value:.2}", rule.name);
        }
    }
    text
}

pub fn svg(curves: &[Curve]) -> String {
    let owners: BTreeSet<&str> = curves.iter().map(|curve| curve.owner.as_str()).collect();
    let offset = |index: usize, size: f64| MARGIN + index as f64 * (size + MARGIN);
    let (width, height) = (offset(RULES.len(), WIDTH), offset(owners.len(), HEIGHT));
    let mut text = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {width} {height}' font-family='sans-serif' font-size='11'>\n\
         <rect width='100%' height='100%' fill='white'/>\n\
         <text x='{MARGIN}' y='20'>Blue: steady. Red: failed. Grey: too short for a trend. Shaded: warm-up.</text>\n"
    );
    for (row, owner) in owners.into_iter().enumerate() {
        for (column, rule) in RULES.iter().enumerate() {
            if let Some(curve) = curves.iter().find(|curve| curve.is(owner, rule)) {
                let (x, y) = (offset(column, WIDTH), offset(row, HEIGHT));
                let _ = writeln!(text, "<g transform='translate({x} {y})'>\n{}</g>", plot(curve));
            }
        }
    }
    text + "</svg>\n"
}

fn plot(curve: &Curve) -> String {
    let Curve { owner, rule, points } = curve;
    let end_s = points.last().map_or(1.0_f64, |point| point.0.max(1.0));
    let top = (peak(points) * 1.1).ceil().max(1.0);
    let warm_up = rule.trend.map_or(0.0, |trend| WIDTH * trend.warm_up_s.min(end_s) / end_s);
    let colour = match curve.verdict() {
        Verdict::Steady => "steelblue",
        Verdict::TooShort { .. } => "grey",
        Verdict::Rising(_) | Verdict::TooHigh(_) => "crimson",
    };
    let mut line = String::new();
    for &(seconds, value) in points {
        let _ = write!(line, "{:.1},{:.1} ", WIDTH * seconds / end_s, HEIGHT * (1.0 - value / top));
    }
    let (name, minutes) = (rule.name, end_s / 60.0);
    format!(
        "<text y='-6' fill='{colour}'>{owner}: {name}</text>\n\
         <rect width='{warm_up:.1}' height='{HEIGHT}' fill='whitesmoke'/>\n\
         <rect width='{WIDTH}' height='{HEIGHT}' fill='none' stroke='silver'/>\n\
         <g text-anchor='end'><text x='-4' y='8'>{top}</text><text x='-4' y='{HEIGHT}'>0</text>\
         <text x='{WIDTH}' y='{HEIGHT}' dy='13'>{minutes:.1} min</text></g>\n\
         <polyline fill='none' stroke='{colour}' points='{line}'/>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::limits::{LOG, MEMORY};

    #[test]
    fn a_failed_curve_is_marked_and_a_single_zero_is_drawn() {
        let curves = [(MEMORY, 1_000.0), (LOG, 0.0)].map(|(rule, value)| Curve {
            owner: "server-1".to_owned(),
            rule,
            points: vec![(0.0, value)],
        });
        let picture = svg(&curves);
        assert!(picture.contains("'crimson'>server-1: memory") && !picture.contains("NaN"), "{picture}");
        assert!(csv(&curves).ends_with("server-1,log (MiB),0,0.00\n"));
    }
}
