//! Captures what nodes log.

use std::sync::{Arc, Mutex};

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Captures this thread's log for as long as the returned function, which reads it, exists.
pub(crate) fn capture_log() -> impl Fn() -> String {
    let log = Log::default();
    let writer = log.clone();
    // With only one subscriber, tracing would cache the lack of interest of other tests' threads.
    let second = tracing::Dispatch::new(tracing_subscriber::registry());
    let subscriber = tracing::subscriber::set_default(
        tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish(),
    );
    move || {
        let _alive = (&second, &subscriber);
        String::from_utf8(log.0.lock().unwrap().clone()).unwrap()
    }
}
