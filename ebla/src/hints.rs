//! Commands in messages, such as `ebla job wait 7`, must reach the cluster that the message came from.
//!
//! Variables stay in the user's shell, and flags do not. So each such command gets the connection flags that
//! this one was given.

use std::sync::OnceLock;

/// Commands that call no cluster.
const LOCAL: [&str; 4] = ["cert", "dev", "master", "tabletserver"];

static FLAGS: OnceLock<String> = OnceLock::new();

/// Notes the connection flags of this command.
pub fn start(flags: String) {
    FLAGS.get_or_init(|| flags);
}

/// The connection flags of this command, each after a blank.
pub fn flags() -> &'static str {
    FLAGS.get().map_or("", String::as_str)
}

/// A message whose commands in backticks have the connection flags.
pub fn complete(message: &str) -> String {
    append(message, flags())
}

fn append(message: &str, flags: &str) -> String {
    let (mut done, mut rest) = (String::new(), message);
    while let Some((before, after)) = rest.split_once("`ebla ")
        && let Some((command, after)) = after.split_once('`')
    {
        let is_local = command.split(' ').next().is_some_and(|name| LOCAL.contains(&name));
        // "The line that `ebla token create` printed" asks for no command.
        let is_mention = after.starts_with(" print");
        let flags = if is_local || is_mention || command.contains("--endpoints") { "" } else { flags };
        done += &format!("{before}`ebla {command}{flags}`");
        rest = after;
    }
    done + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn only_commands_that_call_the_cluster_get_them() {
        let rest = "`ebla cert node`, `read t`, what `ebla token create` printed, `ebla job";
        let message = format!("`ebla job wait 7` or `ebla masters list`, {rest}");
        assert_eq!(
            append(&message, " -x"),
            format!("`ebla job wait 7 -x` or `ebla masters list -x`, {rest}")
        );
    }

    proptest! {
        #[test]
        fn nothing_else_changes(message in "(`|`ebla |dev|job| print|\u{e4}| ){0,12}") {
            prop_assert_eq!(append(&message, "#").replace('#', ""), message);
        }
    }
}
