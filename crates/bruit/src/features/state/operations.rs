//! Reads and writes of endpoint state within one turn of a node, on real sockets or in the
//! simulator.

use super::SharedValue;
use crate::types::error::CallError;
use bruit_proto::Context;
use bruit_stacks::Full;
use bruit_stacks::state::Key;
use std::collections::BTreeMap;

fn check_unreserved(full: &Full, key: &Key, value: Option<&str>) -> Result<(), CallError> {
    if full.is_reserved(key, value) { Err(CallError::ReservedKey(key.clone())) } else { Ok(()) }
}

pub(crate) fn set(
    full: &mut Full,
    cx: &mut Context<'_, Full>,
    key: &Key,
    value: &str,
) -> Result<u64, CallError> {
    check_unreserved(full, key, Some(value))?;
    Ok(full.set_own_key(cx, &key.name, value).ok_or(CallError::NoState)??)
}

pub(crate) fn set_in(
    full: &mut Full,
    cx: &mut Context<'_, Full>,
    key: &Key,
    value: &str,
) -> Result<u64, CallError> {
    check_unreserved(full, key, Some(value))?;
    Ok(full
        .in_state(cx, |state, cx| state.set_in(cx, &key.namespace, &key.name, value))
        .ok_or(CallError::NoState)??)
}

pub(crate) fn remove(
    full: &mut Full,
    cx: &mut Context<'_, Full>,
    key: &Key,
) -> Result<(), CallError> {
    check_unreserved(full, key, None)?;
    Ok(full.in_state(cx, |state, cx| state.remove(cx, &key.name)).ok_or(CallError::NoState)??)
}

pub(crate) fn remove_in(
    full: &mut Full,
    cx: &mut Context<'_, Full>,
    key: &Key,
) -> Result<(), CallError> {
    check_unreserved(full, key, None)?;
    Ok(full
        .in_state(cx, |state, cx| state.remove_in(cx, &key.namespace, &key.name))
        .ok_or(CallError::NoState)??)
}

pub(crate) fn get_in(full: &Full, namespace: &str, key: &str) -> Option<SharedValue> {
    let latest = full.state()?.get_in(namespace, key)?;
    Some(SharedValue { writer: latest.writer, value: latest.value.clone() })
}

pub(crate) fn shared(full: &Full) -> BTreeMap<Key, SharedValue> {
    let Some(state) = full.state() else { return BTreeMap::new() };
    state
        .shared()
        .filter_map(|key| Some((key.clone(), get_in(full, &key.namespace, &key.name)?)))
        .collect()
}
