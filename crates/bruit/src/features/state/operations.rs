//! Reads and writes of endpoint state within one turn of a node, on real sockets or in the
//! simulator.

use super::SharedValue;
use crate::types::error::CallError;
use bruit_proto::Context;
use bruit_stacks::Stack;
use bruit_stacks::state::Key;
use std::collections::BTreeMap;

fn check_unreserved(stack: &Stack, key: &Key, value: Option<&str>) -> Result<(), CallError> {
    if stack.is_reserved(key, value) { Err(CallError::ReservedKey(key.clone())) } else { Ok(()) }
}

pub(crate) fn set(
    stack: &mut Stack,
    cx: &mut Context<'_, Stack>,
    key: &Key,
    value: &str,
) -> Result<u64, CallError> {
    check_unreserved(stack, key, Some(value))?;
    Ok(stack.set_own_key(cx, &key.name, value).ok_or(CallError::NoState)??)
}

pub(crate) fn set_in(
    stack: &mut Stack,
    cx: &mut Context<'_, Stack>,
    key: &Key,
    value: &str,
) -> Result<u64, CallError> {
    check_unreserved(stack, key, Some(value))?;
    Ok(stack
        .in_state(cx, |state, cx| state.set_in(cx, &key.namespace, &key.name, value))
        .ok_or(CallError::NoState)??)
}

pub(crate) fn remove(
    stack: &mut Stack,
    cx: &mut Context<'_, Stack>,
    key: &Key,
) -> Result<(), CallError> {
    check_unreserved(stack, key, None)?;
    Ok(stack.in_state(cx, |state, cx| state.remove(cx, &key.name)).ok_or(CallError::NoState)??)
}

pub(crate) fn remove_in(
    stack: &mut Stack,
    cx: &mut Context<'_, Stack>,
    key: &Key,
) -> Result<(), CallError> {
    check_unreserved(stack, key, None)?;
    Ok(stack
        .in_state(cx, |state, cx| state.remove_in(cx, &key.namespace, &key.name))
        .ok_or(CallError::NoState)??)
}

pub(crate) fn get_in(stack: &Stack, namespace: &str, key: &str) -> Option<SharedValue> {
    let latest = stack.state()?.get_in(namespace, key)?;
    Some(SharedValue { writer: latest.writer, value: latest.value.clone() })
}

pub(crate) fn shared(stack: &Stack) -> BTreeMap<Key, SharedValue> {
    let Some(state) = stack.state() else { return BTreeMap::new() };
    state
        .shared()
        .filter_map(|key| Some((key.clone(), get_in(stack, &key.namespace, &key.name)?)))
        .collect()
}
