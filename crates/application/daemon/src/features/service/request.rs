//! The request of an HTTP check, and how a redirect changes it.

use super::credentials;
use super::endpoint::{Endpoint, MAX_TARGET_BYTES, quotable};
use axum::http::{HeaderName, HeaderValue, Method, Uri, header};
use base64::prelude::{BASE64_STANDARD, Engine};
use bruit_api::check::{self as api, Secret};
use bruit_http::abridge;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use std::fmt;

const MAX_HEADER_BYTES: usize = 8192;
const MAX_BODY_BYTES: usize = 8192;
const MAX_METHOD_BYTES: usize = 32;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct HttpRequest {
    pub(super) method: Method,
    pub(super) url: Url,
    /// The values are marked as sensitive, so `Debug` hides them.
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
    pub(super) body: Secret,
    pub(super) follows_redirects: bool,
    pub(super) warns_on_429: bool,
}

/// A URL as it was written. It is displayed without its credentials and its query.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Url {
    pub(super) endpoint: Endpoint,
    /// The host, and the port if it was given.
    pub(super) authority: String,
    /// The path and the query.
    pub(super) path: String,
    /// `user:password`, percent-encoded.
    credentials: Option<Secret>,
}

impl HttpRequest {
    pub(super) fn new(url: &str, given: &api::Check) -> Result<HttpRequest, String> {
        let invalid = |why: &str| format!("invalid check URL {:?}: {why}", quotable(url));
        if url.len() > MAX_TARGET_BYTES {
            return Err(invalid(&format!(
                "it is {} bytes long, but the limit is {MAX_TARGET_BYTES}",
                url.len()
            )));
        }
        let body = given.body.clone().unwrap_or_default();
        if body.0.len() > MAX_BODY_BYTES {
            return Err(format!(
                "the body of a check has {} bytes, but the limit is {MAX_BODY_BYTES}",
                body.0.len()
            ));
        }
        Ok(HttpRequest {
            url: Url::parse(url).map_err(invalid)?,
            method: parse_method(given)?,
            headers: parse_headers(given)?,
            body,
            follows_redirects: given.follow_redirects,
            warns_on_429: given.warn_on_429,
        })
    }

    /// Follows a redirect, or returns the reason not to. Whatever may be a credential stays with
    /// its origin.
    pub(super) fn redirect(&mut self, status: u16, location: &str) -> Result<(), &'static str> {
        let mut next = self.url.join(location).ok_or("redirect to an invalid URL")?;
        let repeats_request = [307, 308].contains(&status);
        if next.endpoint == self.url.endpoint {
            next.credentials = next.credentials.or(self.url.credentials.take());
        } else if repeats_request && !self.body.0.is_empty() {
            return Err("a redirect would send the body to another origin");
        } else {
            self.headers.retain(|(name, _)| [header::ACCEPT, header::USER_AGENT].contains(name));
        }
        self.url = next;
        if !repeats_request {
            self.body = Secret::default();
            if self.method != Method::HEAD {
                self.method = Method::GET;
            }
        }
        Ok(())
    }

    /// Returns the parts of the request that may be credentials, because a server may echo them.
    pub(super) fn secrets(&self) -> Vec<Secret> {
        let public = [header::ACCEPT, header::CONTENT_TYPE, header::HOST, header::USER_AGENT];
        let mut secrets = self.url.secrets();
        let mut all = credentials::of_body(&self.body.0);
        for (name, value) in self.headers.iter().filter(|(name, _)| !public.contains(name)) {
            // The value was made from a string.
            let value = str::from_utf8(value.as_bytes()).unwrap_or_default();
            secrets.extend(credentials::basic_logins(value));
            all.extend(credentials::of_header(name.as_str(), value));
        }
        all.into_iter().map(|text| Secret(text.into())).chain(secrets).collect()
    }
}

impl Url {
    /// Returns the parts that may be credentials.
    pub(super) fn secrets(&self) -> Vec<Secret> {
        let authorization = self.authorization();
        let mut all = credentials::of_query(&self.path);
        all.extend(self.credentials.iter().flat_map(|Secret(both)| both.splitn(2, ':')));
        all.extend(authorization.as_deref().and_then(|value| value.strip_prefix("Basic ")));
        all.into_iter().map(|text| Secret(text.into())).collect()
    }

    fn parse(text: &str) -> Result<Url, &'static str> {
        const EXPECTED: &str = "expected a URL such as http://127.0.0.1:8080/health";
        const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
        if text.contains(char::is_control) {
            return Err("it has a control character");
        }
        let uri: Uri =
            utf8_percent_encode(text, ESCAPED).to_string().parse().map_err(|_| EXPECTED)?;
        let is_tls = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(EXPECTED),
        };
        let authority = uri.authority().ok_or(EXPECTED)?.as_str();
        let (credentials, authority) = authority.rsplit_once('@').unwrap_or(("", authority));
        let colon = if credentials.contains(':') { "" } else { ":" };
        Ok(Url {
            endpoint: Endpoint::of_authority(&authority.parse().map_err(|_| EXPECTED)?, is_tls)?,
            authority: authority.into(),
            path: uri
                .query()
                .map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())),
            credentials: (!credentials.is_empty()).then(|| Secret(format!("{credentials}{colon}"))),
        })
    }

    fn join(&self, location: &str) -> Option<Url> {
        let base = url::Url::parse(&(self.origin() + &self.path)).ok()?;
        Url::parse(base.join(location).ok()?.as_str()).ok()
    }

    fn origin(&self) -> String {
        format!("{}://{}", if self.endpoint.is_tls { "https" } else { "http" }, self.authority)
    }

    /// Returns the value of the header `Authorization` for the credentials.
    pub(super) fn authorization(&self) -> Option<String> {
        let credentials: Vec<u8> = percent_decode_str(&self.credentials.as_ref()?.0).collect();
        Some(format!("Basic {}", BASE64_STANDARD.encode(credentials)))
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin(), self.path.split('?').next().unwrap_or_default())
    }
}

fn parse_method(given: &api::Check) -> Result<Method, String> {
    let Some(text) = given.method.as_deref().map(str::trim) else { return Ok(Method::GET) };
    let spelling = if given.verbatim_method { text.into() } else { text.to_ascii_uppercase() };
    let method = spelling
        .parse()
        .ok()
        .filter(|method| text.len() <= MAX_METHOD_BYTES && method != Method::CONNECT);
    method.ok_or_else(|| {
        format!(
            "invalid check method {:?}: expected a word such as GET, HEAD or POST",
            abridge(text)
        )
    })
}

fn parse_headers(given: &api::Check) -> Result<Vec<(HeaderName, HeaderValue)>, String> {
    let mut lines = Vec::from_iter(&given.headers);
    for (name, values) in &given.repeated_headers {
        lines.extend(values.iter().map(|value| (name, value)));
    }
    let size: usize = lines.iter().map(|(name, value)| name.len() + value.0.len()).sum();
    if size > MAX_HEADER_BYTES {
        return Err(format!(
            "the headers of a check take {size} bytes, but the limit is {MAX_HEADER_BYTES}"
        ));
    }
    let mut headers = Vec::new();
    for (name, value) in lines {
        // A malformed name may be a misplaced credential.
        let name: HeaderName = name
            .trim()
            .parse()
            .map_err(|_| "the name of a header may have only letters, digits and hyphens")?;
        if [header::CONTENT_LENGTH, header::TRANSFER_ENCODING].contains(&name) {
            return Err(format!("the agent frames the body, so a check cannot set {name}"));
        }
        let mut value = HeaderValue::from_bytes(value.0.trim().as_bytes())
            .map_err(|_| format!("the value of the header {name} has a control character"))?;
        value.set_sensitive(true);
        headers.push((name, value));
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_redirect_keeps_credentials_within_the_origin_and_the_body_with_the_method() {
        let given = json!({ "method": "POST", "body": "ping", "headers": { "X-Key": "k" } });
        let first =
            HttpRequest::new("http://me:pw@Web/a/b?c", &serde_json::from_value(given).unwrap())
                .unwrap();
        for (status, location, expected, has_credentials) in [
            (302, "../Up here#x", "GET http://web/Up%20here ", true),
            (307, "HTTP://WEB:80", "POST http://web/ ping", true),
            (301, "https://web:80/", "GET https://web:80/ ", false),
            (303, "http://other/", "GET http://other/ ", false),
        ] {
            let mut next = first.clone();
            next.redirect(status, location).unwrap();
            assert_eq!(format!("{} {} {}", next.method, next.url, next.body.0), expected);
            assert_eq!(
                [next.url.authorization().is_some(), !next.headers.is_empty()],
                [has_credentials; 2]
            );
        }
        for location in ["ftp://web/", "http://web:0/", "http://["] {
            assert_eq!(first.clone().redirect(302, location), Err("redirect to an invalid URL"));
        }
        for (status, location) in [(307, "//web:81/"), (308, "//other/"), (308, "https://web:80/")]
        {
            let mut next = first.clone();
            assert!(next.redirect(status, location).unwrap_err().contains("another origin"));
            next.body = Secret::default();
            next.redirect(status, location).unwrap();
            assert!(next.method == Method::POST && next.headers.is_empty());
        }
    }
}
