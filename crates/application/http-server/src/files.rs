//! Static files for the web pages. They are embedded in the binary, and the pages load no external
//! resources.

use crate::Problem;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::IntoResponse;
use bruit_api::problem::ProblemCode;

/// A set of embedded files, as pairs of name and contents.
pub struct Files(pub &'static [(&'static str, &'static str)]);

/// The `Content-Security-Policy` header, which forbids external resources and framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'self'; frame-ancestors 'none'";

/// Embeds the named files from a directory relative to the calling source file, and builds a
/// [`Files`] from them.
#[macro_export]
macro_rules! files {
    ($folder:literal: $($name:literal)*) => {
        $crate::Files(&[$(($name, include_str!(concat!($folder, $name)))),*])
    };
}

impl Files {
    /// Returns the file `name` as an HTTP response.
    ///
    /// # Errors
    /// Returns a 404 problem if there is no such file.
    pub fn get(&self, name: &str) -> Result<impl IntoResponse + use<>, Problem> {
        let found = self.0.iter().find(|file| file.0 == name);
        let missing = || {
            Problem::new(
                StatusCode::NOT_FOUND,
                ProblemCode::NoSuchRoute,
                format!("file {name} not found"),
            )
        };
        let (_, text) = *found.ok_or_else(missing)?;
        let content_type = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/javascript; charset=utf-8",
        };
        let headers: [(HeaderName, &str); 4] = [
            (header::CONTENT_TYPE, content_type),
            (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
            (header::CACHE_CONTROL, "no-cache"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        Ok((headers, text))
    }
}
