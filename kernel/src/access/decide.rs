//! The one decision about a call: may this caller do that?

use super::grant::Action;
use super::rights::{Object, Rights};
use crate::ids::AccessTokenId;
use crate::room::ROOMS_TABLE;
use std::fmt;

/// Who calls.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Identity {
    /// The call came without a token.
    Anonymous,
    /// A server of the cluster, or a caller that knows the secret of the masters.
    Cluster,
    /// The holder of an access token.
    Token(Holder),
}

/// The holder of an access token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    /// Id of the token.
    pub id: AccessTokenId,
    /// Its name.
    pub name: String,
    /// What it allows.
    pub rights: Rights,
}

/// Why a call is denied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Denied {
    /// The caller does not say who it is.
    NoToken,
    /// The token does not allow it.
    NoRight {
        /// Name of the token.
        holder: String,
        /// The right that would do, with its table but without keys.
        needed: String,
    },
    /// The token allows nothing with a table, which may not even exist.
    NoTable {
        /// Name of the token.
        holder: String,
        /// Name of the table.
        table: String,
    },
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoToken => f.write_str(
                "this cluster requires a token: give one with --token-file or EBLA_TOKEN, or in the header \
                 `authorization: Bearer TOKEN`",
            ),
            Self::NoRight { holder, needed } => write!(
                f,
                "token {holder} lacks the right `{needed}`, or has it only for other tables or keys: use a \
                 token that has it, or ask an admin for one"
            ),
            Self::NoTable { holder, table } => write!(
                f,
                "token {holder} has no right to a table {table}: check the name, or use a token that has \
                 one, or ask an admin for one"
            ),
        }
    }
}

impl std::error::Error for Denied {}

impl Identity {
    /// Whether the caller may do something, without a reason.
    #[must_use]
    pub fn is_allowed(&self, action: Action, object: Object<'_>) -> bool {
        match self {
            Self::Cluster => true,
            Self::Anonymous => false,
            Self::Token(holder) => holder.rights.allow(action, object),
        }
    }
}

/// Decides whether a caller may do something.
///
/// # Errors
/// [`Denied`], with the right that is missing.
pub fn decide(identity: &Identity, action: Action, object: Object<'_>) -> Result<(), Denied> {
    match identity {
        _ if identity.is_allowed(action, object) => Ok(()),
        Identity::Anonymous | Identity::Cluster => Err(Denied::NoToken),
        Identity::Token(holder) => {
            Err(Denied::NoRight { holder: holder.name.clone(), needed: needed(action, object) })
        }
    }
}

/// Decides whether a caller may hear anything of a table.
///
/// # Errors
/// [`Denied`], whether there is such a table or not.
pub fn decide_known(identity: &Identity, table: &str) -> Result<(), Denied> {
    match identity {
        Identity::Cluster => Ok(()),
        Identity::Anonymous => Err(Denied::NoToken),
        Identity::Token(holder) if holder.rights.know_table(table) => Ok(()),
        Identity::Token(holder) => {
            let holder = holder.name.clone();
            Err(match table {
                ROOMS_TABLE => Denied::NoRight { holder, needed: Action::Room.name().to_owned() },
                _ => Denied::NoTable { holder, table: table.to_owned() },
            })
        }
    }
}

fn needed(action: Action, object: Object<'_>) -> String {
    match object {
        Object::Cluster | Object::Room(_) | Object::Rooms(_) => action.name().to_owned(),
        // Its keys are the names of rooms, which those may see who may use the rooms.
        Object::Table(ROOMS_TABLE, _) if action == Action::Read => Action::Room.name().to_owned(),
        Object::Table(name, _) => format!("{} {name}", action.name()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Grant, Keys};
    use super::*;
    use crate::key::successor;
    use crate::range::KeyRange;
    use bytes::Bytes;
    use proptest::prelude::*;

    const TABLES: [&str; 3] = ["a", "b", ROOMS_TABLE];

    /// A grant as its text says, without the code of the check.
    #[derive(Clone, Debug)]
    struct Given {
        action: Action,
        /// Table and beginning of the keys; none for everywhere.
        place: Option<(&'static str, String)>,
    }

    impl Given {
        fn grant(&self) -> Grant {
            let place = self.place.as_ref().map(|(table, prefix)| format!(" {table}/{prefix}"));
            format!("{}{}", self.action.name(), place.unwrap_or_default()).parse().unwrap()
        }

        fn allows(&self, action: Action, table: &str, key: &str) -> bool {
            let is_action = self.action.includes(action);
            let uses_rooms = self.action == Action::Admin || self.action.is_about_rooms();
            match &self.place {
                None if table == ROOMS_TABLE && action == Action::Read => uses_rooms,
                None if table == ROOMS_TABLE => {
                    is_action && (action != Action::Write || self.action != action)
                }
                None => is_action,
                Some((name, prefix)) if *name == table => is_action && key.starts_with(prefix.as_str()),
                Some((name, prefix)) => {
                    // The name of a room is the place of a right, and a key of the table of rooms.
                    let names_it = key.starts_with(&format!("{name}/{prefix}"));
                    table == ROOMS_TABLE && action == Action::Read && uses_rooms && names_it
                }
            }
        }
    }

    fn key() -> impl Strategy<Value = String> {
        "[ab/]{0,3}"
    }

    fn given() -> impl Strategy<Value = Given> {
        let action = proptest::sample::select(Action::ALL.to_vec());
        let place = proptest::option::weighted(0.8, (proptest::sample::select(TABLES.to_vec()), key()));
        (action, place).prop_map(|(action, place)| Given { action, place })
    }

    fn holder(given: &[Given]) -> Identity {
        let grants: Vec<Grant> = given.iter().map(Given::grant).collect();
        Identity::Token(Holder { id: AccessTokenId(1), name: "t".to_owned(), rights: Rights::new(&grants) })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn a_key_is_allowed_when_one_grant_says_so(
            given in proptest::collection::vec(given(), 0..4),
            action in proptest::sample::select(vec![Action::Read, Action::Write, Action::Operate]),
            table in proptest::sample::select(TABLES.to_vec()),
            key in key(),
        ) {
            let is_allowed = given.iter().any(|given| given.allows(action, table, &key));
            let object = Object::Table(table, Keys::One(key.as_bytes()));
            prop_assert_eq!(decide(&holder(&given), action, object).is_ok(), is_allowed);
        }

        /// A scan, a watch or a delete range gets no key that a get or a set would not get.
        #[test]
        fn a_range_is_allowed_when_each_of_its_keys_is(
            given in proptest::collection::vec(given(), 0..4),
            table in proptest::sample::select(TABLES.to_vec()),
            bounds in (key(), proptest::option::of(key())),
        ) {
            let holder = holder(&given);
            let end = bounds.1.clone().map(Bytes::from);
            let Ok(range) = KeyRange::new(Bytes::from(bounds.0.clone()), end) else { return Ok(()) };
            let reads = |keys| decide(&holder, Action::Read, Object::Table(table, keys)).is_ok();
            // Rights begin and end at the keys of grants, so that these show a hole if there is one.
            let places = given.iter().filter_map(|given| given.place.as_ref());
            let prefixes = places.flat_map(|(name, prefix)| [prefix.clone(), format!("{name}/{prefix}")]);
            let ends = prefixes.filter_map(|prefix| KeyRange::prefix(prefix.into()).end().cloned());
            let turns: Vec<Bytes> = ends.chain([range.start().clone()]).collect();
            let is_whole = turns.iter().filter(|key| range.contains(key)).all(|key| reads(Keys::One(key)));
            prop_assert_eq!(reads(Keys::Range(&range)), is_whole);
        }

        #[test]
        fn a_table_is_known_only_to_those_with_a_right_to_it(
            given in proptest::collection::vec(given(), 0..4),
            table in proptest::sample::select(TABLES.to_vec()),
            key in key(),
        ) {
            let Identity::Token(holder) = holder(&given) else { panic!("it holds a token") };
            let one = KeyRange::new(key.clone().into(), Some(successor(key.as_bytes()))).unwrap();
            let is_used = [Action::Read, Action::Write, Action::Operate]
                .into_iter()
                .any(|action| given.iter().any(|given| given.allows(action, table, &key)));
            prop_assert_eq!(holder.rights.seen_of(table, &one).is_some(), is_used);
            prop_assert!(!is_used || holder.rights.know_table(table));
        }
    }

    #[test]
    fn a_right_to_some_rows_is_one_to_its_action_alone() {
        let reads = Given { action: Action::Read, place: Some(("a", "eu/".to_owned())) };
        let rights = Rights::new(&[reads.grant()]);
        assert!(rights.allow_some(Action::Read, "a") && rights.know_table("a"));
        assert!(!rights.allow_some(Action::Write, "a") && !rights.allow_some(Action::Read, "b"));
        let all = Rights::new(&[Grant::everything()]);
        assert!(all.allow_some(Action::Write, "a") && all.allow_some(Action::Write, ROOMS_TABLE));
    }

    #[test]
    fn reasons_name_the_missing_right_and_no_key() {
        let reads = holder(&[Given { action: Action::Read, place: Some(("a", "eu/".to_owned())) }]);
        let denied = decide(&reads, Action::Write, Object::Table("a", Keys::One(b"secret"))).unwrap_err();
        let text = denied.to_string();
        assert!(text.contains("`write a`") && !text.contains("secret"), "{text}");
        let denied = decide(&Identity::Anonymous, Action::Read, Object::Cluster).unwrap_err();
        assert!(denied.to_string().contains("EBLA_TOKEN"));
        let denied = decide(&reads, Action::Read, Object::Table(ROOMS_TABLE, Keys::All)).unwrap_err();
        assert!(denied.to_string().contains("`room`"), "{denied}");
        assert_eq!(decide(&Identity::Cluster, Action::Admin, Object::Cluster), Ok(()));
    }

    #[test]
    fn a_table_without_rights_is_named_without_one() {
        let writes = holder(&[Given { action: Action::Write, place: Some(("a", "eu/".to_owned())) }]);
        assert_eq!(decide_known(&writes, "a"), Ok(()));
        let told = |table: &str| decide_known(&writes, table).unwrap_err().to_string();
        assert!(told("b").contains("no right to a table b"), "{}", told("b"));
        assert!(told(ROOMS_TABLE).contains("`room`"), "{}", told(ROOMS_TABLE));
        assert_eq!(decide_known(&Identity::Anonymous, "a"), Err(Denied::NoToken));
        assert_eq!(decide_known(&Identity::Cluster, ROOMS_TABLE), Ok(()));
    }
}
