//! The static files of the simulator's page. It shares modules with the observer's page.

use axum::response::IntoResponse;
use bruit_http::{Files, Path, Problem, files};

/// Every file in `lab_page`. A test checks that the list is complete.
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
