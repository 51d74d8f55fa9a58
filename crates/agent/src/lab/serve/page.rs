//! The page of the lab. It shares modules with the page of watched nodes.

use axum::response::IntoResponse;
use bruit_http::{Files, Path, Problem, files};

/// All of them; a test compares.
const FILES: Files = files![
    "../../lab_page/":
    "controls.js" "course.js" "curve.js" "fnv.js" "index.html" "lab.css" "load.js" "main.js" "moment.js" "pane.js" "places.js"
    "playhead.js" "rules.js" "settings.js" "stage.js" "transport.js"
];

pub(super) async fn index() -> Result<impl IntoResponse, Problem> {
    FILES.get("index.html")
}

pub(super) async fn file(Path(name): Path<String>) -> Result<impl IntoResponse, Problem> {
    FILES.get(&name)
}
