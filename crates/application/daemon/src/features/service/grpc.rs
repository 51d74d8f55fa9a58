//! One call of `grpc.health.v1.Health/Check`.

use super::check_state::Verdict;
use super::connection::{Stream, USER_AGENT, io_reason};
use axum::body::Bytes;
use axum::http::{HeaderMap, Request, StatusCode, header};
use h2::client::{Builder, SendRequest};
use percent_encoding::percent_decode;

/// The most that is read of the headers, and of the message. A usual message has two bytes.
const MAX_RESPONSE_BYTES: u32 = 16 << 10;
const CONTENT_TYPE: &str = "application/grpc";
const INVALID: &str = "invalid gRPC response";
/// The protobuf keys of the request's `service` and the response's `status`.
const SERVICE_KEY: u8 = 0x0a;
const STATUS_KEY: u64 = 0x08;

/// Asks for the health of a service, or of the server if `service` is empty. Returns the verdict
/// and the server's message. An error has no text from the server.
pub(super) async fn check(
    stream: Box<dyn Stream>,
    origin: &str,
    service: &str,
) -> Result<(Verdict, String), String> {
    let handshake = Builder::new()
        .enable_push(false)
        .max_header_list_size(MAX_RESPONSE_BYTES)
        .handshake(stream);
    let (sender, connection) = handshake.await.map_err(reason)?;
    // The connection closes once the call has dropped the sender.
    tokio::join!(call(sender, origin, service), connection).0
}

async fn call(
    sender: SendRequest<Bytes>,
    origin: &str,
    service: &str,
) -> Result<(Verdict, String), String> {
    let request = Request::post(format!("{origin}/grpc.health.v1.Health/Check"))
        .header(header::CONTENT_TYPE, CONTENT_TYPE)
        .header(header::TE, "trailers")
        .header(header::USER_AGENT, USER_AGENT)
        .body(())
        .map_err(|_| "invalid gRPC address")?;
    let mut sender = sender.ready().await.map_err(reason)?;
    let (response, mut upload) = sender.send_request(request, false).map_err(reason)?;
    upload.send_data(encode(service).into(), true).map_err(reason)?;
    let (head, mut body) = response.await.map_err(reason)?.into_parts();
    if head.status != StatusCode::OK {
        return Err(format!("HTTP {} instead of a gRPC response", head.status.as_u16()));
    }
    if !field(&head.headers, "content-type").starts_with(CONTENT_TYPE.as_bytes()) {
        return Err(INVALID.into());
    }
    // A call that fails at once has its trailers in the head.
    if head.headers.contains_key("grpc-status") {
        return Ok(judge(&head.headers, &[]));
    }
    let mut frame = Vec::new();
    while let Some(data) = body.data().await {
        frame.extend(data.map_err(reason)?);
        if frame.len() > MAX_RESPONSE_BYTES as usize {
            return Err(INVALID.into());
        }
    }
    Ok(judge(&body.trailers().await.map_err(reason)?.unwrap_or_default(), &frame))
}

fn field<'a>(headers: &'a HeaderMap, name: &str) -> &'a [u8] {
    headers.get(name).map(|value| value.as_bytes()).unwrap_or_default()
}

fn judge(trailers: &HeaderMap, frame: &[u8]) -> (Verdict, String) {
    let code = String::from_utf8_lossy(field(trailers, "grpc-status")).parse::<u8>().ok();
    let reason = match (code, decode(frame)) {
        (Some(0), Some(1)) => return (Verdict::Passing, String::new()),
        (Some(0), Some(2)) => "gRPC status NOT_SERVING".into(),
        (Some(0), Some(3)) | (Some(5), _) => "the gRPC server does not know the service".into(),
        (Some(0), Some(_)) => "gRPC status UNKNOWN".into(),
        (Some(0), None) | (None, _) => INVALID.into(),
        (Some(7 | 16), _) => "the gRPC server denies access".into(),
        (Some(12), _) => "the gRPC server has no health service".into(),
        (Some(code), _) => format!("gRPC error {code}"),
    };
    (
        Verdict::Failing(reason),
        percent_decode(field(trailers, "grpc-message")).decode_utf8_lossy().into(),
    )
}

fn reason(error: h2::Error) -> String {
    // With TLS 1.3 this alert follows the handshake, and h2 keeps only the text of an error.
    let alert = rustls::Error::AlertReceived(rustls::AlertDescription::CertificateRequired);
    match (error.get_io(), error.reason()) {
        (Some(error), _) if error.to_string() == alert.to_string() => {
            io_reason(&std::io::Error::other(alert))
        }
        (Some(error), _) => io_reason(error),
        (_, Some(code)) if error.is_remote() => format!("HTTP/2 error {code:?}"),
        _ => "the server does not speak HTTP/2".into(),
    }
}

/// Returns a `HealthCheckRequest` in an uncompressed frame.
fn encode(service: &str) -> Vec<u8> {
    let mut message = Vec::new();
    if !service.is_empty() {
        message.push(SERVICE_KEY);
        let mut length = service.len();
        while length >= 0x80 {
            message.push(length as u8 | 0x80);
            length >>= 7;
        }
        message.push(length as u8);
        message.extend(service.bytes());
    }
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
}

/// Returns the status of the `HealthCheckResponse` in an uncompressed frame. Other fields are
/// skipped.
fn decode(frame: &[u8]) -> Option<u64> {
    let (length, mut message) = frame.strip_prefix(&[0])?.split_first_chunk()?;
    if u32::from_be_bytes(*length) as usize != message.len() {
        return None;
    }
    let mut status = 0;
    while !message.is_empty() {
        let key = take_varint(&mut message)?;
        match key & 7 {
            0 if key == STATUS_KEY => status = take_varint(&mut message)?,
            0 => _ = take_varint(&mut message)?,
            1 => message = message.get(8..)?,
            2 => {
                let length = usize::try_from(take_varint(&mut message)?).ok()?;
                message = message.get(length..)?;
            }
            5 => message = message.get(4..)?,
            _ => return None,
        }
    }
    Some(status)
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|byte| *byte < 0x80)?;
    let digits = bytes.split_off(..=last)?;
    Some(digits.iter().rev().fold(0, |value, digit| (value << 7) | u64::from(digit & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Response;

    const SERVING: &[u8] = &[0, 0, 0, 0, 2, 8, 1];

    /// Returns the reason of a check whose server sends this frame, and this code in its trailers.
    async fn answer(frame: &'static [u8], code: Option<u16>) -> Option<String> {
        let (client, server) = tokio::io::duplex(1 << 20);
        let serve = async {
            let mut connection = h2::server::handshake(server).await.unwrap();
            let (_request, mut respond) = connection.accept().await.unwrap().unwrap();
            let head = Response::builder().header(header::CONTENT_TYPE, CONTENT_TYPE).body(());
            let mut body = respond.send_response(head.unwrap(), false).unwrap();
            body.send_data(Bytes::from_static(frame), code.is_none()).unwrap();
            if let Some(code) = code {
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", code.into());
                body.send_trailers(trailers).unwrap();
            }
            _ = connection.accept().await;
        };
        let (result, ()) = tokio::join!(check(Box::new(client), "http://[::1]:1", "a.B"), serve);
        result.map_or_else(Some, |(verdict, _)| verdict.reason().map(Into::into))
    }

    #[tokio::test]
    async fn only_a_complete_call_that_says_serving_passes() {
        for (frame, code, expected) in [
            (SERVING, Some(0), None),
            (&[0, 0, 0, 0, 6, 8, 1, 0x12, 2, 8, 2], Some(0), None),
            (&[0, 0, 0, 0, 2, 8, 2], Some(0), Some("gRPC status NOT_SERVING")),
            (&[0; 5], Some(0), Some("gRPC status UNKNOWN")),
            (&[], Some(5), Some("the gRPC server does not know the service")),
            (SERVING, Some(13), Some("gRPC error 13")),
            (SERVING, None, Some(INVALID)),
            (&[0, 0, 0, 0, 3, 8, 1], Some(0), Some(INVALID)),
            (&[0, 0, 0, 0, 4, 8, 1, 0x12, 9], Some(0), Some(INVALID)),
            (&[0; 100_000], Some(0), Some(INVALID)),
        ] {
            assert_eq!(
                answer(frame, code).await.as_deref(),
                expected,
                "{} bytes, {code:?}",
                frame.len()
            );
        }
    }

    #[test]
    fn a_request_names_its_service() {
        assert_eq!(encode(""), [0; 5]);
        assert_eq!(encode(&"a".repeat(300))[..9], [0, 0, 0, 1, 47, 0x0a, 0xac, 2, b'a']);
    }
}
