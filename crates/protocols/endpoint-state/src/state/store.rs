//! The calls by which the stack connects the key-value [store](crate::store).

use crate::store::{Duty, StoreStatus, add_removals, apply_write, is_visible};
use crate::writer::Removal;
use crate::{Cx, Key, SharedWrite, State, Value};
use bruit_data_structures::Hlc;
use bruit_proto::Context;
use std::collections::BTreeMap;

impl State {
    /// Takes the writes to shared keys that the store must be given: those made since the last
    /// call, locally or by members without the store. The first call returns all shared keys.
    pub fn take_shared_writes(&mut self) -> BTreeMap<Key, SharedWrite> {
        self.store.take_writes(&mut self.table)
    }

    /// Returns whether all shared keys must be reloaded through
    /// [`apply_store_changes`](State::apply_store_changes), and clears the request.
    pub fn take_reload_request(&mut self) -> bool {
        self.table.store_cache_mut().take_reload_request()
    }

    /// Sets the timestamp up to which the store purges tombstones. Later writes to shared keys get
    /// higher timestamps, even if the wall clock is behind.
    pub fn set_store_horizon(&mut self, horizon: Hlc) {
        self.table.validator_mut().advance_clock(horizon);
        self.table.store_cache_mut().set_horizon(horizon);
    }

    /// Applies changes to shared keys from the store. If `is_reload` is set, `changes` is complete,
    /// and other keys are removed. Values that violate their schema are ignored.
    ///
    /// If a removal supersedes a value that a command has just set, the value is set again with a
    /// later timestamp.
    pub fn apply_store_changes(
        &mut self,
        cx: Cx,
        changes: impl IntoIterator<Item = (Key, SharedWrite)>,
        is_reload: bool,
    ) {
        let mut removed = Vec::new();
        let mut changes = changes.into_iter().collect::<BTreeMap<Key, SharedWrite>>();
        if is_reload {
            add_removals(&self.table, &mut changes);
        }
        for (key, write) in changes {
            if !is_visible(&self.table, &key, &write)
                && !self.table.accepts_stored(cx, &key, &write)
            {
                continue;
            }
            if let Some(value) = self.store.take_overruled(&key, &write)
                && self.set_in(cx, &key.namespace, &key.name, &value.value).is_ok()
            {
                continue;
            }
            apply_write(cx, &mut self.table, &key, &write);
            if write.value.is_none()
                && self.table.own().get(&key).is_some_and(|own| own.stamp <= Some(write.stamp))
            {
                removed.push(key);
            }
        }
        self.withdraw(cx, &removed, Removal::WithTombstone);
    }

    /// Updates the status of the store, and publishes or withdraws shared keys accordingly. Call
    /// this about once a second.
    pub fn set_store_status(&mut self, cx: Cx, status: StoreStatus) {
        match self.store.set_status(cx, &self.table, status) {
            Duty::Publish(values) => {
                let action = self.writer.take_over(cx, &mut self.table, &values);
                self.act(cx, action);
            }
            Duty::Withdraw(keys) if self.is_running() => self.withdraw(cx, &keys, Removal::Plain),
            _ => {}
        }
    }

    /// Checks whether `text` may be written to a shared key in the store. `None` stands for a
    /// removal.
    ///
    /// # Errors
    /// Returns a human-readable reason if the value is invalid, or if a member without the store
    /// would keep publishing the key.
    pub fn check_shared_write(
        &mut self,
        cx: &Context<'_, Self>,
        key: &Key,
        text: Option<&str>,
    ) -> Result<(), String> {
        let Some(text) = text else {
            return self.store.check_removal(&self.table, key).map_err(|error| error.to_string());
        };
        let value = Value { value: text.into(), version: 0, stamp: None };
        let me = self.table.me();
        let limit = self.table.config().value;
        let result = self.table.validator_mut().check_write(me, key, &value, cx.now, limit);
        result.map_err(|refused| refused.to_string())
    }
}
