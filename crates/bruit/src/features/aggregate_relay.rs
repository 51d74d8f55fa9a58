//! Lets aggregate queries pass through a node that has not enabled them.
//!
//! Under partial membership a query travels from neighbour to neighbour, so a node that ignored it
//! could hide others. Such a node takes part without any gauge.

use super::{Feature, Plan, Prepared};
use crate::node::extension::Extensions;
use crate::runtime::driver::Local;
use bruit_stacks::Membership;
use bruit_stacks::aggregate::Config;
use bruit_stacks::parts::{AggregatePart, Parts};
use std::sync::Arc;

struct Relay;

pub(super) fn prepare(plan: &Plan<'_>) -> Prepared {
    let is_enabled = plan.settings.get::<Arc<Config>>().is_some();
    if is_enabled || plan.membership != Membership::Partial {
        return Ok(None);
    }
    Ok(Some(Box::new(Relay)))
}

impl Feature for Relay {
    fn install(&mut self, parts: &mut Parts, local: &Local, _: &mut Extensions) {
        parts.aggregate = Some(AggregatePart::new(&local.record, Arc::default()));
    }
}
