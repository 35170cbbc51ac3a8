//! Decides whether a curve keeps rising. It knows nothing of processes or clocks.
//!
//! The samples after the warm-up are cut into three parts. The *floor* of a part is its lower quartile, which ignores
//! spikes and the phase of a sawtooth. A curve keeps rising if the last floor exceeds the first by more than the
//! tolerance, and each of the two steps exceeds a quarter of the tolerance. With a tolerance of 10:
//!
//! ```text
//! 100  108  116   rising
//! 100  140  141   steady: one step, as when a leader moves
//! 100  103  106   steady: within the tolerance
//! ```

/// Seconds since the loads began, and the value then.
pub type Point = (f64, f64);

/// What a kind of curve may do.
#[derive(Clone, Copy)]
pub struct Rule {
    /// The resource and its unit.
    pub name: &'static str,
    /// No sample may be higher, even during the warm-up.
    pub ceiling: f64,
    /// None if only the ceiling counts.
    pub trend: Option<Trend>,
}

/// How much a curve may rise.
#[derive(Clone, Copy)]
pub struct Trend {
    pub warm_up_s: f64,
    /// The longest cycle of a healthy curve. Each part must hold one.
    pub period_s: f64,
    /// The least tolerance, in the curve's unit.
    pub slack: f64,
    /// The tolerance as a share of the first floor.
    pub share: f64,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Verdict {
    Steady,
    /// The curve is below its ceiling, and its trend is unknown.
    TooShort {
        needs_s: f64,
    },
    /// With the three floors.
    Rising([f64; 3]),
    /// With the highest value.
    TooHigh(f64),
}

/// Judges points that are in order and about evenly spaced.
pub fn judge(points: &[Point], rule: &Rule) -> Verdict {
    if peak(points) > rule.ceiling {
        return Verdict::TooHigh(peak(points));
    }
    let Some(trend) = rule.trend else { return Verdict::Steady };
    let warm = &points[points.partition_point(|point| point.0 < trend.warm_up_s)..];
    let (count, needs_s) = (warm.len(), trend.warm_up_s + 3.0 * trend.period_s);
    if count < 3 || warm[count - 1].0 < needs_s {
        return Verdict::TooShort { needs_s };
    }
    let [first, middle, last] =
        [0_usize, 1, 2].map(|part| floor(&warm[part * count / 3..(part + 1) * count / 3]));
    let tolerance = trend.slack.max(trend.share * first);
    if last - first > tolerance && (middle - first).min(last - middle) > tolerance / 4.0 {
        Verdict::Rising([first, middle, last])
    } else {
        Verdict::Steady
    }
}

/// The highest value, or 0.
pub fn peak(points: &[Point]) -> f64 {
    points.iter().map(|point| point.1).fold(0.0, f64::max)
}

fn floor(points: &[Point]) -> f64 {
    let mut values: Vec<f64> = points.iter().map(|point| point.1).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 4]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::limits::{CPU, DESCRIPTORS, DISK, LOG, MEMORY};
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    fn run(minutes: u32, rule: &Rule, mut curve: impl FnMut(f64) -> f64) -> Verdict {
        let points: Vec<Point> = (0..minutes * 60).step_by(3).map(f64::from).map(|s| (s, curve(s))).collect();
        judge(&points, rule)
    }

    #[test]
    fn a_sawtooth_is_steady_in_every_phase_and_hides_no_leak() {
        for period in [20_u32, 60, 80, 120, 240] {
            for phase in (0..period).step_by(7) {
                let tooth = |s: f64| 20.0 + 60.0 * ((s + f64::from(phase)) / f64::from(period)).fract();
                assert_eq!(run(30, &DISK, tooth), Verdict::Steady, "{period} {phase}");
                assert!(matches!(run(30, &DISK, |s| tooth(s) + s / 40.0), Verdict::Rising(_)));
            }
        }
    }

    #[test]
    fn a_warm_up_and_a_single_step_are_steady() {
        assert_eq!(run(10, &MEMORY, |s| s.min(330.0) / 2.0), Verdict::Steady);
        for at in (0..1_800_u32).step_by(30).map(f64::from) {
            assert_eq!(run(30, &MEMORY, |s| if s < at { 100.0 } else { 200.0 }), Verdict::Steady);
        }
    }

    #[test]
    fn slow_leaks_and_staircases_rise() {
        assert!(matches!(run(30, &MEMORY, |s| 100.0 + s / 60.0), Verdict::Rising(_)));
        assert!(matches!(run(30, &MEMORY, |s| 100.0 + 32.0 * (s / 400.0).floor()), Verdict::Rising(_)));
        assert!(matches!(run(3, &DESCRIPTORS, |s| 60.0 + s / 3.0), Verdict::Rising(_)));
    }

    #[test]
    fn a_noisy_and_drifting_machine_is_steady_and_hides_no_growing_cost() {
        for seed in 0..20 {
            let mut random = StdRng::seed_from_u64(seed);
            let mut cost = |s: f64| {
                let spike: f64 = if random.random_bool(0.2) { 3.0 } else { 1.0 };
                (150.0 + s / 36.0) * spike * (1.0 + random.random::<f64>() / 4.0)
            };
            assert_eq!(run(30, &CPU, &mut cost), Verdict::Steady);
            assert!(matches!(run(30, &CPU, |s| cost(s) + s / 6.0), Verdict::Rising(_)));
        }
    }

    #[test]
    fn a_short_run_has_no_trend_but_a_ceiling() {
        for minutes in [0, 3, 8] {
            assert_eq!(run(minutes, &MEMORY, |s| s / 2.0), Verdict::TooShort { needs_s: 540.0 });
        }
        assert_eq!(run(3, &MEMORY, |s| 2.0 * s), Verdict::TooHigh(354.0));
        assert_eq!(run(30, &LOG, |s| s / 10.0), Verdict::Steady);
        assert!(matches!(run(30, &LOG, |s| s / 4.0), Verdict::TooHigh(_)));
    }
}
