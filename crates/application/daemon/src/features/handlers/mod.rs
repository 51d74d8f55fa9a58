//! The socket for handlers, which allows less than the control socket.

use super::{Fault, Feature, Launch, Setting, Settings, Values, async_trait};
use crate::control;
use crate::settings::Shape::{List, Text};
use crate::settings::{Invalid, fault, invalid, read, unusable_socket};
use crate::socket_path::{self, MAX_PATH};
use bruit_api::access::Scope;
use bruit_http::Listener;
use std::path::{Path, PathBuf};

pub(super) struct HandlersFeature;

#[async_trait]
impl Feature for HandlersFeature {
    fn settings(&self) -> &'static [Setting] {
        SETTINGS
    }

    /// In these directories, the socket could collide with another file, or be mistaken for a
    /// second agent.
    fn errors(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        let absolute = |path: &Path| std::path::absolute(path).ok();
        let Some(socket) = settings.get::<HandlerSettings>().socket.as_deref().and_then(absolute)
        else {
            return Vec::new();
        };
        let directory = if settings
            .data_dir
            .as_deref()
            .and_then(absolute)
            .is_some_and(|data_dir| socket.starts_with(data_dir))
        {
            "the data directory"
        } else if socket.parent() == absolute(&socket_path::folder()).as_deref() {
            "the directory of the control sockets"
        } else {
            return Vec::new();
        };
        vec![fault(
            values,
            "handler_socket",
            format!("the socket is in {directory}"),
            "give it a directory of its own",
        )]
    }

    fn local_obstacles(&self, settings: &Settings) -> Vec<String> {
        Vec::from_iter(
            settings
                .get::<HandlerSettings>()
                .socket
                .as_deref()
                .and_then(|socket| unusable_socket(socket, "handler_socket")),
        )
    }

    async fn listen(&self, launch: &mut Launch) -> anyhow::Result<()> {
        let settings = launch.settings.get::<HandlerSettings>();
        let Some(path) = &settings.socket else { return Ok(()) };
        let scopes = settings.scopes.as_deref().unwrap_or(&DEFAULT_SCOPES).into();
        let (listener, file) = control::bind(path, &control::HANDLER_SOCKET).await?;
        launch.api_listeners.push(Listener::Handlers(listener, scopes));
        launch.socket_files.push(file);
        Ok(())
    }
}

/// What `bruit handle` and `bruit watch` need.
const DEFAULT_SCOPES: [Scope; 2] = [Scope::Read, Scope::ExecuteQueries];

const SETTINGS: &[Setting] = &[
    Setting::new("handler_socket", Text, |s, v| {
        socket(v).map(|x| s.edit::<HandlerSettings>().socket = Some(x))
    })
    .flag("--handler-socket", "PATH")
    .takes("a path")
    .help(
        "A second Unix socket, for handlers. Its owner and group have only the scopes in \
         handler_scopes",
    ),
    Setting::new("handler_scopes", List, |s, v| {
        scopes(v).map(|x| s.edit::<HandlerSettings>().scopes = Some(x))
    })
    .flag("--handler-scope", "SCOPE")
    .takes("a list of scopes")
    .help("What that socket allows. The default is read and execute:queries"),
];

#[derive(Clone, Debug, Default)]
struct HandlerSettings {
    socket: Option<PathBuf>,
    scopes: Option<Vec<Scope>>,
}

fn socket(texts: &mut Vec<String>) -> Result<PathBuf, Invalid> {
    let path = read::path(texts, "a socket")?;
    match path.as_os_str().len() {
        size if size > MAX_PATH => Err(invalid(format!(
            "the path is {size} bytes long, but a socket's limit is {MAX_PATH}"
        ))),
        _ if path.to_string_lossy().ends_with('/') => {
            Err(invalid("the path must name a file, not a directory"))
        }
        _ if control::is_other_file(&path) => {
            Err(invalid(format!("{} exists, and is not a socket", path.display())))
        }
        _ => Ok(path),
    }
}

fn scopes(texts: &[String]) -> Result<Vec<Scope>, Invalid> {
    texts
        .iter()
        .flat_map(|text| text.split(','))
        .map(|scope| scope.trim().parse::<Scope>().map_err(invalid))
        .collect()
}
