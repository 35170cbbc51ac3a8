//! Metadata commands of format 12, that of release 0.1.0.
//!
//! Masters read them in old logs.

use super::command::Command;
use super::tablet_changes::Appointment;
use crate::hlc::Hlc;
use crate::ids::{Epoch, Incarnation, Pos, ReplicaId, TabletId};
use borsh::BorshDeserialize;

/// The first byte of such a command.
pub(super) const FORMAT: u8 = 12;

/// What `Appoint` begins with.
const APPOINT: u8 = 6;

/// An appointment that does not say which entry it follows.
#[derive(BorshDeserialize)]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_appointment_of_the_first_release_is_read() {
        let (tablet, epoch, replica, incarnation) = (TabletId(7), Epoch(3), ReplicaId(2), Incarnation(5));
        let (ts, degraded, follows, has_all) = (Hlc(9), true, Pos::ZERO, true);
        let stored = (FORMAT, APPOINT, vec![(tablet, epoch, replica, incarnation, ts, degraded)]);
        let appointment = Appointment { tablet, epoch, replica, incarnation, ts, degraded, follows, has_all };
        let read = Command::decode(&borsh::to_vec(&stored).unwrap());
        assert_eq!(read, Ok(Command::Appoint { appointments: vec![appointment] }));
    }
}
