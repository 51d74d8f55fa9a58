//! The fields that a filter can select. They are declared, so that a wrong name is an error even
//! if there is nothing to filter.

use crate::features::consul::check::{MAINTENANCE, is_catalog_id, is_catalog_name};
use Shape::{Boolean, CheckName, Combined, List, Map, Number, Object, Text};

/// The type of a JSON value.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    Text,
    /// Text that the combined result of an instance's checks lacks. It can be compared only with
    /// the values that the function accepts.
    Combined(fn(&str) -> bool),
    /// Like [`Combined`], but it can also be compared with the id of a listed check of a node.
    CheckName(fn(&str) -> bool),
    Number,
    Boolean,
    List(&'static Shape),
    /// An object with any keys.
    Map(&'static Shape),
    Object(&'static [(&'static str, Shape)]),
}

const WEIGHTS: Shape = Object(&[("Passing", Number), ("Warning", Number)]);
const TAGGED_ADDRESSES: Shape = Map(&Object(&[("Address", Text), ("Port", Number)]));

impl Shape {
    pub(crate) const NODE: Shape = Object(&[
        ("ID", Text),
        ("Node", Text),
        ("Address", Text),
        ("Datacenter", Text),
        ("TaggedAddresses", Map(&Text)),
        ("Meta", Map(&Text)),
    ]);

    pub(crate) const MEMBER: Shape = Object(&[
        ("Name", Text),
        ("Addr", Text),
        ("Port", Number),
        ("Tags", Map(&Text)),
        ("Status", Number),
    ]);

    pub(crate) const SERVICE: Shape = Object(&[
        ("Kind", Text),
        ("ID", Text),
        ("Service", Text),
        ("Tags", List(&Text)),
        ("Address", Text),
        ("TaggedAddresses", TAGGED_ADDRESSES),
        ("Meta", Map(&Text)),
        ("Port", Number),
        ("Weights", WEIGHTS),
        ("EnableTagOverride", Boolean),
    ]);

    pub(crate) const CHECK: Shape = Object(&[
        ("Node", Text),
        ("CheckID", Text),
        ("Name", Text),
        ("Status", Text),
        ("Notes", Text),
        ("Output", Text),
        ("ServiceID", Text),
        ("ServiceName", Text),
        ("ServiceTags", List(&Text)),
        ("Type", Text),
    ]);

    pub(crate) const COMBINED_CHECK: Shape = Object(&[
        ("Node", Text),
        ("CheckID", CheckName(is_catalog_id)),
        ("Name", CheckName(is_catalog_name)),
        ("Status", Text),
        ("Notes", Combined(|_| false)),
        ("Output", Text),
        ("ServiceID", Text),
        ("ServiceName", Text),
        ("ServiceTags", List(&Text)),
        ("Type", Combined(|kind| kind == MAINTENANCE)),
    ]);

    pub(crate) const CATALOG_ENTRY: Shape = Object(&[
        ("ID", Text),
        ("Node", Text),
        ("Address", Text),
        ("Datacenter", Text),
        ("TaggedAddresses", Map(&Text)),
        ("NodeMeta", Map(&Text)),
        ("ServiceKind", Text),
        ("ServiceID", Text),
        ("ServiceName", Text),
        ("ServiceTags", List(&Text)),
        ("ServiceAddress", Text),
        ("ServiceTaggedAddresses", TAGGED_ADDRESSES),
        ("ServiceWeights", WEIGHTS),
        ("ServiceMeta", Map(&Text)),
        ("ServicePort", Number),
        ("ServiceEnableTagOverride", Boolean),
    ]);

    pub(crate) const HEALTH_ENTRY: Shape = Object(&[
        ("Node", Shape::NODE),
        ("Service", Shape::SERVICE),
        ("Checks", List(&Shape::COMBINED_CHECK)),
    ]);

    /// Returns the shape of a field. That of a list is the field of its items.
    pub(super) fn field(self, name: &str) -> Option<Shape> {
        match self {
            Text | Combined(_) | CheckName(_) | Number | Boolean => None,
            List(item) => item.field(name),
            Map(value) => Some(*value),
            Object(fields) => fields.iter().find(|(own, _)| *own == name).map(|(_, shape)| *shape),
        }
    }
}
