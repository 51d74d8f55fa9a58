//! Reads the rows that earlier processes have saved.

use super::{
    CLOCK, DAMAGE_KEY, Damage, GENERATION_KEY, HELD, ITEM, LOST, MERGED_AT, MERGING, ORIGIN,
    PROTECTION, RIVALS, STATUS, Saver, TIME,
};
use crate::admission::Admission;
use crate::generation::{Refusal, StoredGeneration};
use crate::item::Item;
use crate::origin::Origin;
use crate::sides::Rivals;
use crate::table::Table;
use bruit_data_structures::Hlc;
use bruit_proto::{Reader, Restored, Wall, Wire};

impl Saver {
    /// Loads the rows into `table`, freeing each as it is read. Returns the saver and the database
    /// that the log belongs to.
    pub(crate) fn restore(table: &mut Table, restored: Restored) -> (Saver, Option<Origin>) {
        let mut saver = Saver::default();
        let mut origin = None;
        let mut time = None;
        let mut status = None;
        let mut generation = None;
        let mut retained = Vec::new();
        for (key, value) in restored.into_rows() {
            let mut input = Reader::new(&value);
            match key.first() {
                Some(&ITEM) => match Item::decode(&mut input) {
                    Ok(item) => {
                        retained.extend(input.u64().map(|id| (item.version().key, id)));
                        table.restore(item);
                    }
                    Err(_) => saver.damage = Damage::RepairedAt(0),
                },
                Some(kind @ (&HELD | &LOST)) => {
                    match table.displaced.restore(*kind == LOST, &mut input) {
                        Ok(()) => {}
                        Err(_) => saver.damage = Damage::RepairedAt(0),
                    }
                }
                Some(&GENERATION_KEY) => match StoredGeneration::decode(&mut input) {
                    Ok(stored) => generation = Some(stored),
                    Err(_) => saver.damage = Damage::RepairedAt(0),
                },
                Some(&MERGING) => saver.held_at = Some(0),
                Some(&MERGED_AT) => {
                    table.displaced.set_merged_at(Hlc(input.u64().unwrap_or_default()))
                }
                Some(&PROTECTION) => {
                    saver.compared_at = Wall(input.u64().unwrap_or_default());
                    saver.refusals =
                        Some(std::iter::from_fn(|| Refusal::decode(&mut input).ok()).collect());
                }
                Some(&RIVALS) => saver.rivals = Some(Rivals::from_row(&value)),
                Some(&CLOCK) => table.clock.restore(Hlc(input.u64().unwrap_or_default())),
                Some(&TIME) => time = input.u64().ok(),
                Some(&STATUS) => {
                    status = input.u64().and_then(|now| Ok((now, input.u64()?, input.u8()?))).ok();
                    saver.unreported_downtime = input.u64().unwrap_or_default();
                }
                Some(&ORIGIN) => {
                    origin = Origin::decode(&mut input).ok().filter(Origin::has_database);
                    if origin.is_some() {
                        saver.admission = Admission::decode(&mut input).ok();
                    }
                }
                Some(&DAMAGE_KEY) => saver.damage = Damage::RepairedAt(0),
                _ => {}
            }
        }
        table.finish_restore();
        if let Some(now) = time {
            // Releases without the status row kept node time equal to wall time.
            let (_, wall, unreplicated) =
                status.filter(|status| status.0 == now).unwrap_or((now, now, 0));
            table.restore_time(now, wall);
            saver.wall_offset = wall.wrapping_sub(now);
            saver.has_unreplicated_writes = unreplicated != 0;
        }
        if let Some(mut stored) = generation {
            // Damage can lose any row, or uncover an earlier version of it.
            stored.is_partial |= saver.is_damaged();
            stored.is_sweeping &= !saver.is_damaged();
            if origin.as_ref().is_none_or(|origin| origin.id != stored.database) {
                origin = Some(Origin { id: stored.database, age: table.now, ..Origin::NONE });
            }
            table.restore_generation(stored, &retained);
            saver.held_at = None;
        }
        if saver.is_holding() {
            table.hold_all();
            saver.begin_holding(table);
        }
        saver.marked_complete = origin.as_ref().is_some_and(|origin| origin.whole);
        saver.complete_at = (saver.marked_complete && !saver.is_damaged()).then_some(0);
        (saver, origin)
    }
}
