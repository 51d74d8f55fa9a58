//! The two clusters of a round with mirrors, and the mirrors between them.

use crate::node::{Node, NodeSet};
use std::fmt;

/// The nodes from this index on belong to the shop.
const FIRST_SHOP_NODE: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Site {
    /// Serves HTTPS. Its nodes are `n1` to `n4`.
    Office,
    /// Runs all mirrors. Its nodes begin with `n5`.
    Shop,
}

impl Site {
    pub(crate) const ALL: [Site; 2] = [Site::Office, Site::Shop];

    pub(crate) fn of(node: Node) -> Site {
        if node.0 < FIRST_SHOP_NODE { Site::Office } else { Site::Shop }
    }

    /// The nodes of this site, if it has `count` of them.
    pub(crate) fn first(self, count: usize) -> NodeSet {
        let first = if self == Site::Office { 0 } else { FIRST_SHOP_NODE };
        (first..first + count).map(Node).collect()
    }

    /// Those of `nodes` that are at this site.
    pub(crate) fn among(self, nodes: NodeSet) -> NodeSet {
        nodes.iter().filter(|node| Site::of(*node) == self).collect()
    }
}

/// A prefix, and the direction in which it is mirrored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Route {
    Prices,
    Sales,
    North,
    /// Closes a loop: it offers the shop the keys that [`Route::North`] has sent.
    Shops,
}

impl Route {
    pub(crate) const ALL: [Route; 4] = [Route::Prices, Route::Sales, Route::North, Route::Shops];
    /// The routes at whose source the clients write.
    pub(crate) const WRITTEN: [Route; 3] = [Route::Prices, Route::Sales, Route::North];

    /// The route at whose source a key is written.
    pub(crate) fn of(key: &str) -> Option<Route> {
        Route::WRITTEN.into_iter().find(|route| key.starts_with(route.prefix()))
    }

    pub(crate) fn prefix(self) -> &'static str {
        match self {
            Route::Prices => "prices/",
            Route::Sales => "sales/",
            Route::North => "shops/north/",
            Route::Shops => "shops/",
        }
    }

    pub(crate) fn source(self) -> Site {
        match self {
            Route::Prices | Route::Shops => Site::Office,
            Route::Sales | Route::North => Site::Shop,
        }
    }

    pub(crate) fn destination(self) -> Site {
        if self.source() == Site::Office { Site::Shop } else { Site::Office }
    }

    /// Keys in the loop are never edited: it may lose a write if both sites write one key.
    pub(crate) fn is_in_loop(self) -> bool {
        matches!(self, Route::North | Route::Shops)
    }
}

/// One `bruit kv mirror` process, which uses the agent of its host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mirror {
    pub(crate) host: Node,
    pub(crate) route: Route,
}

impl Mirror {
    /// Every host has a mirror of every route.
    pub(crate) fn all(hosts: NodeSet) -> impl Iterator<Item = Mirror> {
        hosts.iter().flat_map(|host| Route::ALL.map(|route| Mirror { host, route }))
    }
}

impl fmt::Debug for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:?}", self.host, self.route)
    }
}
