//! No two holders of a lock pass its fence: once a holder has written, no earlier one does.

use super::{Case, short};
use crate::record::{End, What};

pub fn judge(case: &mut Case<'_>) {
    let mut passed: Vec<_> =
        case.calls().filter(|call| call.what == What::Fenced && call.end == End::Done).collect();
    passed.sort_by_key(|call| call.ts);
    for [earlier, later] in passed.array_windows() {
        if earlier.who != later.who && earlier.bound >= later.bound {
            let text = format!(
                "token {} after {}: {} || then {}",
                later.bound,
                earlier.bound,
                short(earlier),
                short(later)
            );
            case.violates("fence", text);
        }
    }
}
