//! The forms in which people save an edge list.

use bruit_lab::topology::EdgeList;

/// Returns the links as `a-b`, separated by `|`, or the error.
fn links(text: &str) -> String {
    let describe = |list: EdgeList| {
        let links = list
            .graph()
            .edges()
            .map(|ends| ends.map(|node| &*list.names()[node as usize]).join("-"));
        links.collect::<Vec<_>>().join("|")
    };
    EdgeList::parse("edges", text).map_or_else(|error| error, describe)
}

#[test]
fn separators_quotes_comments_and_headers_do_not_change_the_graph() {
    for text in [
        "a b\nb c",
        "  a   b \n\n b\tc\n",
        "a,b\r\nb,c\r\n,,\r\n",
        "a, b\nb, c\n",
        "a,\tb\nb,\tc\n",
        "sep=;\na;b;0,5\nb;c;1,5\n",
        "a b 0,5\nb c 1,5\n",
        "a\tb\tslow, old\nb\tc\tfast; new\n",
        "\u{feff}\"source\",\"target\"\n\"a\",\"b\"\n\"b\" , \"c\"\n",
        "'a' 'b'\n'b' 'c'\n",
        "# From, To\n% size\n// note\na b # first, of two\nb c\t#second\n",
        "a,b # first\nb,c\n",
        "a b {'weight': 1, 'colour': 'red'}\nb c {}\n",
        "a -- b\nb -> c\n",
        "a,b\nb,a\na,b\nb,b\nc,b\n",
        "From;To\na;b\nFrom;To\nb;c\n",
        "node1 node2\na b\nb c\n",
        "FromNodeId\tToNodeId\na\tb\nb\tc\n",
        "router,switch,cost\na,b,1\nb,c,2\n",
        ",left,right\n0,a,b\n1,b,c\n",
        ",0,1\n0,a,b\n1,b,c\n",
        "id,node1,node2\n0,a,b\n1,b,c\n",
        "\"from\" \"to\"\n\"1\" \"a\" \"b\"\n\"2\" \"b\" \"c\"\n",
        "\"V1\" \"V2\" \"weight\"\n\"1\" \"a\" \"b\" 5\n\"2\" \"b\" \"c\" 6\n",
        "Id,Source,Target,Type\n7,a,b,Undirected\n8,b,c,Undirected\n",
    ] {
        assert_eq!(links(text), "a-b|b-c", "{text:?}");
    }
}

#[test]
fn names_are_kept_and_ordered_naturally() {
    for (text, expected) in [
        ("10 2\n2 0\n", "0-2|2-10"),
        ("a,b\n1,2\n2,30\n", "1-2|2-30"),
        ("1,2.0\n2,3.0\n", "1-2|2-3"),
        ("\"from\",\"to\"\n\"1\",\"2\"\n", "1-2"),
        ("n10 n2\n", "n2-n10"),
        ("New York,Zürich\nZürich,'s-Hertogenbosch\n", "'s-Hertogenbosch-Zürich|New York-Zürich"),
        ("New York\tRouter #1\n", "New York-Router #1"),
        ("\"Washington, DC\" \"5\"\" disk\"\n", "5\" disk-Washington, DC"),
        ("Washington, DC;Boston\n", "Boston-Washington, DC"),
        ("node1,node2\nnode3,node4\n", "node1-node2|node3-node4"),
        ("source,target\ntarget,sink\n", "sink-target|source-target"),
        ("a,b\nc,d\n", "a-b|c-d"),
        ("10.0.0.1:80 [::1]:80\n", "10.0.0.1:80-[::1]:80"),
    ] {
        assert_eq!(links(text), expected, "{text:?}");
    }
}

#[test]
fn skipped_lines_are_reported_and_a_self_loop_declares_its_node() {
    let list =
        EdgeList::parse("edges", "# net\nsource,target\na,b\nb,a\nc,c\n").expect("valid edge list");
    assert_eq!((list.header_line(), list.redundant_edges()), (Some(2), 2));
    assert_eq!(list.graph().components().sizes, [2, 1]);
}

#[test]
fn errors_name_the_line_and_the_cause() {
    let long = format!("a {}", "b".repeat(256));
    for (text, expected) in [
        (
            "# net\r\na,b\r\nNew York\r\nb,c",
            "line 3: expected two nodes separated by a comma, but found only \"New York\"",
        ),
        ("a;b\n;c\n", "line 2: expected two nodes separated by a semicolon, but found only \"c\""),
        (
            "3\n1 2\n",
            "line 1: expected two nodes separated by spaces or a tab, but found only \"3\"",
        ),
        ("a,b\n\"b,c\nc,d\n", "line 2: a quote is not closed"),
        ("a,b\n\"b\"x,c\n", "line 2: expected a separator after the closing quote"),
        ("a,b\nb,\x1b[2J\n", "line 2: the name \"\\u{1b}[2J\" contains a control character"),
        (&long, "line 1: a name has 256 bytes, but the limit is 255"),
        ("", "a topology needs at least 2 nodes, but the file has 0"),
        ("source,target\n", "a topology needs at least 2 nodes, but the file has 0"),
        ("a a\n", "a topology needs at least 2 nodes, but the file has 1"),
    ] {
        assert_eq!(links(text), expected);
    }
}

#[test]
fn other_formats_are_refused() {
    let correlations = "1 0.5 0.5 0.5 0.5 0.5 0.5 0.5\n".repeat(8);
    for (text, expected) in [
        ("0 1 1\n1 0 1\n1 1 0\n", "line 1: this is a matrix of 3 by 3 numbers"),
        ("# km\n0;2,5;7\n2,5;0;3\n7;3;0\n", "line 2: this is a matrix of 3 by 3"),
        ("1,1,0,0\n1,1,1,0\n0,1,1,1\n0,0,1,1\n", "line 1: this is a matrix of 4 by 4"),
        ("0.0e+00 1.0e+00 0.0e+00\n1.0e+00 0 1\n0 1 0\n", "line 1: this is a matrix"),
        (",a,b,c\na,0,1,1\nb,1,0,1\nc,1,1,0\n", "line 2: this is a matrix of 3 by 3"),
        (",0,1,2\n0,0,4,0\n1,4,0,2\n2,0,2,0\n", "line 2: this is a matrix of 3 by 3"),
        ("a,b,c\n0,1,1\n1,0,1\n1,1,0\n", "line 2: this is a matrix of 3 by 3"),
        (&correlations, "line 1: this is a matrix of 8 by 8"),
        ("c a path, by hand\nc\np edge 3 2\ne 1 2\ne 2 3\n", "line 3: this is a DIMACS file"),
        ("4 4\n2 4\n1 3\n2 4\n1 3\n", "line 1: this is a METIS file"),
        ("% weighted\n4 2 011\n9 2 7\n9 1 7 4 1\n9\n9 2 1\n", "line 2: this is a METIS file"),
        ("3 1\n3\n\n1\n", "line 1: this is a METIS file"),
        ("p sp 3 2\na 1 2 7\na 2 3 9\n", "line 1: this is a DIMACS file"),
        (
            "%%MatrixMarket matrix coordinate pattern general\n2 3 2\n1 2\n2 3\n",
            "line 2: this Matrix Market file is not square",
        ),
    ] {
        assert!(links(text).starts_with(expected), "{text:?}: {}", links(text));
    }
}

#[test]
fn edge_lists_that_resemble_other_formats_are_read() {
    for text in [
        "# Nodes: 3 Edges: 3\n# FromNodeId\tToNodeId\n1\t2\n1\t3\n2\t3\n",
        "%%MatrixMarket matrix coordinate pattern symmetric\n3 3 3\n2 1\n3 1\n3 2\n",
        "%%MatrixMarket matrix coordinate real general\n3 3 3\n2 1 1.0\n3 1 1.0\n3 2 0.5\n",
        "1 2 {}\n1 3 {}\n2 3 {}\n",
        "1 2 1\n2 3 1\n3 1 1\n",
        "1,2,4,1289241911\n1,3,2,1289241941\n2,3,1,1289243140\n",
        ",source,target,weight\n0,1,2,1\n1,1,3,1\n2,2,3,1\n",
    ] {
        assert_eq!(links(text), "1-2|1-3|2-3", "{text:?}");
    }
    assert_eq!(links("c e 1 5\np e 2 6\n"), "c-e|e-p");
}
