//! HTTP server code shared by the agent, the demo and the lab: a [`Server`] with a connection
//! limit, a memory [`Budget`] for responses, common middleware ([`guarded`]), TLS and tokens
//! ([`AccessControl`]), error responses ([`Problem`]), and static [`Files`] embedded in the binary.

mod access;
mod activity;
mod audit;
mod browser;
mod budget;
mod caller;
mod connection_limit;
mod descriptors;
mod extract;
mod files;
mod linger;
mod overload;
mod policy;
mod problem;
mod router;
mod server;
mod tcp;
mod throttle;
mod tls;
mod token;
mod uploads;

pub use access::AccessControl;
pub use activity::Activity;
pub use audit::Audit;
pub use bruit_api::problem::ProblemCode;
pub use budget::{Audience, Budget, BudgetStats, Rendered, Room, SMALL_BODY, counted, listing};
pub use caller::Caller;
pub use connection_limit::{ConnectionLimit, Permit, RequestGuard};
pub use descriptors::{connections, raise_descriptors};
pub use extract::{Body, Path, Query, body_bytes, body_json};
pub use files::Files;
pub use policy::{Policy, WithoutToken};
pub use problem::{JsonResult, Problem, abridge};
pub use router::{MAX_BODY, Routes, guarded, router};
pub use server::{HeaderCase, Listener, Proxy, SHUTDOWN_GRACE_PERIOD, Server};
pub use tcp::{connect_any, tune};
pub use tls::{BadCertificate, Certificate, Intermediate};
pub use token::{Token, TokenHash};
pub use uploads::Uploads;
