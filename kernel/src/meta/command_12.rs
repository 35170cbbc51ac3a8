//! Metadata commands of format 12, that of release 0.1.0.
//!
//! Masters read them in old logs. While the cluster has version 1 they also write them, because a master of
//! that release may still take part.

use super::cluster_version::ClusterVersion;
use super::command::Command;
use super::registration::counted;
use super::state::State;
use super::tablet_changes::Appointment;
use crate::hlc::Hlc;
use crate::ids::{Epoch, Incarnation, Pos, ReplicaId, TabletId};
use borsh::{BorshDeserialize, BorshSerialize};

/// The first byte of such a command.
pub(super) const FORMAT: u8 = 12;

/// What `Appoint` begins with.
const APPOINT: u8 = 6;

/// An appointment that does not say which entry it follows.
#[derive(BorshSerialize, BorshDeserialize)]
struct Appointment12 {
    tablet: TabletId,
    epoch: Epoch,
    replica: ReplicaId,
    incarnation: Incarnation,
    ts: Hlc,
    degraded: bool,
}

/// Turns a command of format 12 into one of format 13. Its appointments count as if no former leader owed a
/// write.
pub(super) fn to_13(body: &[u8]) -> std::io::Result<Command> {
    let Some((&APPOINT, appointments)) = body.split_first() else { return borsh::from_slice(body) };
    let appointments: Vec<Appointment12> = borsh::from_slice(appointments)?;
    let appointment = |before: Appointment12| {
        let Appointment12 { tablet, epoch, replica, incarnation, ts, degraded } = before;
        let (follows, has_all) = (Pos::ZERO, true);
        Appointment { tablet, epoch, replica, incarnation, ts, degraded, follows, has_all }
    };
    Ok(Command::Appoint { appointments: appointments.into_iter().map(appointment).collect() })
}

/// Writes a command in format 12, for masters with this state; none if that format has no such command.
pub(super) fn encode(command: &Command, state: &State) -> Option<Vec<u8>> {
    let mut out = vec![FORMAT];
    let written = match command {
        Command::Appoint { appointments } => {
            out.push(APPOINT);
            let before = |new: &Appointment| Appointment12 {
                tablet: new.tablet,
                epoch: new.epoch,
                replica: new.replica,
                incarnation: new.incarnation,
                ts: new.ts,
                degraded: new.degraded,
            };
            appointments.iter().map(before).collect::<Vec<_>>().serialize(&mut out)
        }
        Command::RegisterRun(register, runs) => {
            Command::RegisterServer(counted(state, register, runs)).serialize(&mut out)
        }
        command if command.since() == ClusterVersion::FIRST => command.serialize(&mut out),
        _newer => return None,
    };
    written.expect("writing to a vector does not fail");
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::super::{
        ClusterId, ClusterVersion, MasterStep, RegisterServer, Rejection, Reply, Runs, apply,
    };
    use super::*;
    use crate::ids::{Seq, ServerId};
    use std::collections::BTreeMap;

    const FIRST: ClusterVersion = ClusterVersion::FIRST;

    fn formed() -> State {
        let mut state = State::default();
        let init = Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() };
        let _ = apply(&mut state, 1, init);
        state
    }

    fn register(run: u64, starts: u64) -> RegisterServer {
        RegisterServer { boot_id: run, starts, ..RegisterServer::first(1, "h:1") }
    }

    #[test]
    fn older_masters_read_what_is_written_for_them() {
        let state = formed();
        let recover = Command::Recover { tablets: vec![(TabletId(7), Epoch(3))] };
        let bytes = recover.encode_for(FIRST, &state).unwrap();
        assert_eq!((bytes[0], Command::decode(&bytes)), (FORMAT, Ok(recover)));
        let appointment = |follows, has_all| Command::Appoint {
            appointments: vec![Appointment {
                tablet: TabletId(7),
                epoch: Epoch(3),
                replica: ReplicaId(2),
                incarnation: Incarnation(5),
                ts: Hlc(9),
                degraded: true,
                follows,
                has_all,
            }],
        };
        let new = appointment(Pos::new(Epoch(2), Seq(8)), false);
        assert_eq!(new.encode()[1], APPOINT);
        let bytes = new.encode_for(FIRST, &state).unwrap();
        assert_eq!((bytes[0], Command::decode(&bytes)), (FORMAT, Ok(appointment(Pos::ZERO, true))));
        assert_eq!(new.encode_for(ClusterVersion::NEWEST, &state), Ok(new.encode()));
    }

    #[test]
    fn a_command_that_they_do_not_know_waits_for_the_next_version() {
        let revoke = Command::RevokeAccessToken { name: "a".to_owned() };
        let settle = Command::ChangeMasters { founders: BTreeMap::new(), step: MasterStep::Settle };
        let needed = Err(Rejection::NeedsVersion(ClusterVersion(2)));
        for command in [revoke, settle] {
            assert_eq!(command.encode_for(FIRST, &formed()), needed);
            assert!(command.encode_for(ClusterVersion(2), &formed()).is_ok());
        }
    }

    /// Masters of release 0.1.0 only count starts, and judge each run as this release does.
    #[test]
    fn a_run_is_taken_or_refused_as_its_directory_says() {
        let mut state = formed();
        let mut index = 1;
        let mut takes = |run: u64, starts: u64, registered: &[u64], tried: &[u64]| {
            index += 1;
            let runs = Runs { registered: registered.to_vec(), tried: tried.to_vec() };
            let command = Command::RegisterRun(register(run, starts), runs);
            let command = Command::decode(&command.encode_for(FIRST, &state).unwrap()).unwrap();
            assert!(matches!(command, Command::RegisterServer(_)));
            let (reply, _) = apply(&mut state, index, command);
            matches!(reply, Reply::Registered(registered) if registered.server.id == ServerId(1))
        };
        assert!(takes(10, 1, &[], &[10]));
        assert!(takes(11, 1, &[], &[10, 11]), "the answer to run 10 was lost");
        assert!(takes(12, 2, &[11], &[12]));
        assert!(!takes(13, 9, &[10], &[13]), "a copy of the directory from before run 11");
        assert!(takes(14, 3, &[11, 12], &[14]));
        assert!(takes(15, 5, &[], &[15]), "release 0.1.0 has used the directory since");
        assert!(!takes(16, 5, &[], &[16]));
    }
}
