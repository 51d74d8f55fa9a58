//! The static files of the simulator's page. It shares modules with the observer's page.

use axum::response::IntoResponse;
use bruit_http::{Files, Path, Problem, files};

/// Every file in `lab_page`. A test checks that the list is complete.
const FILES: Files = files![
    "../../lab_page/":
    "chart.js" "controls.js" "edits.js" "fnv.js" "form.js" "glyphs.js" "graph.js" "index.html"
    "lab.css" "layout.js" "legend.js" "load.js" "main.js" "marks.js" "pane.js" "playhead.js"
    "presets.js" "protocols.js" "settings.js" "snapshot.js" "stage.js" "story.js" "topology.js"
    "trace.js" "transport.js" "views.js" "limits.js" "packets.js" "rates.js" "rounds.js"
    "tables.js"
];

pub(super) async fn index() -> Result<impl IntoResponse, Problem> {
    FILES.get("index.html")
}

pub(super) async fn file(Path(name): Path<String>) -> Result<impl IntoResponse, Problem> {
    FILES.get(&name)
}
