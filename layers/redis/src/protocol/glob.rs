//! Redis's patterns: `*`, `?`, `[a-z]`, `[^a]` and `\`.

/// Whether a name fits a pattern. It takes at most the product of their lengths.
#[must_use]
pub fn matches(mut pattern: &[u8], mut name: &[u8]) -> bool {
    let mut after_star: Option<(&[u8], &[u8])> = None;
    while let Some((&byte, rest)) = name.split_first() {
        if let [b'*', more @ ..] = pattern {
            (after_star, pattern) = (Some((more, name)), more);
        } else if let Some(more) = step(pattern, byte) {
            (pattern, name) = (more, rest);
        } else if let Some((more, [_, later @ ..])) = after_star {
            (after_star, pattern, name) = (Some((more, later)), more, later);
        } else {
            return false;
        }
    }
    pattern.iter().all(|byte| *byte == b'*')
}

/// The rest of a pattern whose first element takes this byte.
fn step(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', class @ ..] => after_class(class, byte, false),
        [b'[', class @ ..] => after_class(class, byte, true),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
        [] => None,
    }
}

fn after_class(mut class: &[u8], byte: u8, wanted: bool) -> Option<&[u8]> {
    let mut is_found = false;
    loop {
        let (from, to, rest) = match *class {
            [b'\\', one, ref rest @ ..] => (one, one, rest),
            [b']', ..] | [] => return (is_found == wanted).then(|| class.get(1..).unwrap_or_default()),
            [from, b'-', to, ref rest @ ..] => (from, to, rest),
            [one, ref rest @ ..] => (one, one, rest),
        };
        is_found |= (from.min(to)..=from.max(to)).contains(&byte);
        class = rest;
    }
}
