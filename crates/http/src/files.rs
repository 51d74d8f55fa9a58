//! Files of pages: they are part of the binary, and nothing comes from elsewhere.

use crate::Problem;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::IntoResponse;

/// Name and text of each.
pub struct Files(pub &'static [(&'static str, &'static str)]);

/// Nothing is loaded from elsewhere, and nobody frames it.
const POLICY: &str = "default-src 'self'; frame-ancestors 'none'";

/// The files of a folder beside the module: name and text.
#[macro_export]
macro_rules! files {
    ($folder:literal: $($name:literal)*) => { $crate::Files(&[$(($name, include_str!(concat!($folder, $name)))),*]) };
}

impl Files {
    /// One of them, as an answer.
    ///
    /// # Errors
    /// There is none of this name.
    pub fn get(&self, name: &str) -> Result<impl IntoResponse + use<>, Problem> {
        let found = self.0.iter().find(|file| file.0 == name);
        let missing = || Problem::new(StatusCode::NOT_FOUND, "no-such-route", format!("the page has no file {name}"));
        let (_, text) = *found.ok_or_else(missing)?;
        let kind = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/javascript; charset=utf-8",
        };
        let headers: [(HeaderName, &str); 4] = [
            (header::CONTENT_TYPE, kind),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::CACHE_CONTROL, "no-cache"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        Ok((headers, text))
    }
}
