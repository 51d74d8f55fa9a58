//! Lets aggregate queries pass through a node that has not enabled them.
//!
//! Under partial membership a query travels from neighbour to neighbour, so a node that ignored it
//! could hide others. Such a node takes part without any gauge.

use super::{Feature, Plan, Prepared};
use crate::node::extension::Extensions;
use crate::runtime::driver::Local;
use bruit_stacks::aggregate::{Aggregate, Config};
use bruit_stacks::{Full, Membership};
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
    fn install(&mut self, full: Full, _: &Local, _: &mut Extensions) -> Full {
        let protocol = Aggregate::new(full.swim().me().record.clone(), Arc::default());
        full.with_aggregate(protocol.expect("the default configuration is valid"), Box::new(drop))
    }
}
