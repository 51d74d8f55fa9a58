use super::fields::{self, Separator};
use super::graph::{Extent, Graph};
use super::{header, other_formats};
use crate::experiment::Experiment;
use bruit_proto::mix;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum length of a node's name, in bytes. It is enough for a DNS name.
const MAX_NAME_BYTES: usize = 255;
/// The number of leading columns in which a header is searched for the two ends of an edge.
const MAX_COLUMNS: usize = 64;

/// A graph with named nodes, parsed from a file that has one edge per line.
///
/// The nodes are numbered in the natural order of their names, so the order and the format of the
/// lines do not affect a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdgeList {
    path: String,
    names: Vec<String>,
    graph: Arc<Graph>,
    extent: Extent,
    checksum: u64,
    header_line: Option<usize>,
    redundant_edges: usize,
}

/// The edges read so far. Nodes are numbered in order of appearance.
#[derive(Default)]
struct Edges<'a> {
    numbers: BTreeMap<Cow<'a, str>, u32>,
    edges: Vec<[u32; 2]>,
}

impl EdgeList {
    /// The maximum size of a file: 256 MiB, or about 16 million edges between numbered nodes.
    pub const MAX_BYTES: usize = 256 << 20;
    /// The length of a [checksum](EdgeList::checksum).
    pub const CHECKSUM_DIGITS: usize = 12;

    /// Parses the contents of a file. `path` is used only to refer to it.
    ///
    /// The first two fields of a line name the ends of an edge, and may be quoted. They are
    /// separated by a comma, a semicolon, a tab or spaces. Further fields, comments, a header and
    /// duplicate edges are ignored. A self-loop declares its node, but adds no link.
    ///
    /// # Errors
    /// Returns an error that names the line and the cause, or the limit that the file exceeds. An
    /// adjacency matrix, a DIMACS file and a METIS file are errors.
    pub fn parse(path: &str, text: &str) -> Result<EdgeList, String> {
        if text.len() > EdgeList::MAX_BYTES {
            return Err(format!(
                "the file is larger than the limit of {} MiB",
                EdgeList::MAX_BYTES >> 20
            ));
        }
        let (Edges { numbers, mut edges }, header_line) = Edges::read(text)?;
        if numbers.len() < 2 {
            return Err(format!(
                "a topology needs at least 2 nodes, but the file has {}",
                numbers.len()
            ));
        }
        let mut nodes: Vec<_> = numbers.into_iter().collect();
        nodes.sort_by(|(a, _), (b, _)| natural_order(a).cmp(&natural_order(b)));
        let mut indices = vec![0; nodes.len()];
        for (index, (_, number)) in (0..).zip(&nodes) {
            indices[*number as usize] = index;
        }
        for node in edges.as_flattened_mut().iter_mut() {
            *node = indices[*node as usize];
        }
        let graph = Graph::new(nodes.len() as u32, &edges);
        let words = graph.edges().map(|[a, b]| u64::from(a) << 32 | u64::from(b));
        Ok(EdgeList {
            path: path.to_owned(),
            names: nodes.into_iter().map(|(name, _)| name.into_owned()).collect(),
            extent: graph.extent(),
            checksum: words.fold(mix(graph.nodes().into()), |hash, word| mix(hash ^ word)),
            header_line,
            redundant_edges: edges.len() - graph.links(),
            graph: Arc::new(graph),
        })
    }

    /// Returns the path that was passed to [`parse`](EdgeList::parse).
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns the name of each node. Names contain no control characters.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the graph.
    pub fn graph(&self) -> &Arc<Graph> {
        &self.graph
    }

    /// Returns a checksum of the graph, in hexadecimal. Files with the same checksum give the same
    /// results.
    pub fn checksum(&self) -> String {
        format!("{:016x}", self.checksum)[..EdgeList::CHECKSUM_DIGITS].to_owned()
    }

    /// Returns the number of the line that was skipped as a header, if any.
    pub fn header_line(&self) -> Option<usize> {
        self.header_line
    }

    /// Returns the number of duplicate edges and self-loops.
    pub fn redundant_edges(&self) -> usize {
        self.redundant_edges
    }

    pub(super) fn extent(&self) -> Extent {
        self.extent
    }
}

impl<'a> Edges<'a> {
    /// Reads all edges. Also returns the line of the header, if there is one.
    fn read(text: &'a str) -> Result<(Edges<'a>, Option<usize>), String> {
        let separator = Separator::infer(text);
        let mut edges = Edges::default();
        let at = |number: usize| move |cause: String| format!("line {number}: {cause}");
        if let Some((number, cause)) = other_formats::find(text, separator) {
            return Err(at(number)(cause));
        }
        let mut lines = fields::lines(text);
        let Some((first_number, first_line)) = lines.next() else { return Ok((edges, None)) };
        let first =
            separator.split(first_line, MAX_COLUMNS).or_else(|_| separator.split(first_line, 2));
        let first = first.map_err(at(first_number))?;
        let shifted = header::shifted_columns(
            &first,
            fields::lines(text).nth(1).map_or("", |(_, line)| line),
        );
        if shifted.is_none() {
            ends(&first, [0, 1], separator).map_err(at(first_number))?;
        }
        let columns = shifted.unwrap_or([0, 1]);
        let mut second = None;
        // A repetition of the first line is a duplicate edge, or the header of a concatenated file.
        for (number, line) in lines.filter(|(_, line)| *line != first_line) {
            let fields = separator.split(line, columns[0].max(columns[1]) + 1);
            fields
                .and_then(|fields| edges.add(ends(&fields, columns, separator)?))
                .map_err(at(number))?;
            second = second.or(Some(line));
        }
        let second = second.and_then(|line| separator.split(line, 3).ok()).unwrap_or_default();
        if shifted.is_some()
            || header::is_header(&first, &second, edges.numbers.keys().map(|name| &**name))
        {
            return Ok((edges, Some(first_number)));
        }
        for (number, _) in fields::lines(text).filter(|(_, line)| *line == first_line) {
            edges.add([&first[0], &first[1]]).map_err(at(number))?;
        }
        Ok((edges, None))
    }

    fn add(&mut self, ends: [&Cow<'a, str>; 2]) -> Result<(), String> {
        let edge = ends.map(|name| {
            let next = self.numbers.len() as u32;
            *self.numbers.entry(without_zero_decimals(name)).or_insert(next)
        });
        self.edges.push(edge);
        let limit = *Experiment::NODES.end();
        if self.numbers.len() > limit as usize {
            Err(format!("the file has more than the limit of {limit} nodes"))
        } else {
            Ok(())
        }
    }
}

/// Returns the validated names of the two ends of an edge.
fn ends<'f, 'a>(
    fields: &'f [Cow<'a, str>],
    columns: [usize; 2],
    separator: Separator,
) -> Result<[&'f Cow<'a, str>; 2], String> {
    let [a, b] = columns.map(|column| fields.get(column).filter(|name| !name.is_empty()));
    for name in a.iter().chain(&b) {
        if name.len() > MAX_NAME_BYTES {
            return Err(format!(
                "a name has {} bytes, but the limit is {MAX_NAME_BYTES}",
                name.len()
            ));
        }
        if name.contains(char::is_control) {
            return Err(format!("the name {name:?} contains a control character"));
        }
    }
    match (a, b) {
        (Some(a), Some(b)) => Ok([a, b]),
        _ => {
            let found = a.or(b).map_or("none".to_owned(), |name| format!("only {name:?}"));
            Err(format!(
                "expected two nodes separated by {}, but found {found}",
                separator.description()
            ))
        }
    }
}

/// Turns `2.0` into `2`. A data frame writes integers that way in a column that has also held a
/// missing value.
fn without_zero_decimals<'a>(name: &Cow<'a, str>) -> Cow<'a, str> {
    let integer = name.strip_suffix(".0").filter(|digits| digits.parse::<u64>().is_ok());
    integer.map_or_else(|| name.clone(), |digits| digits.to_owned().into())
}

/// Returns a sort key under which `n2` precedes `n10`.
fn natural_order(name: &str) -> (&str, usize, &str) {
    let prefix = name.trim_end_matches(|c: char| c.is_ascii_digit());
    (prefix, name.len(), name)
}
