//! The description of one route.

use super::{close, narrow};
use crate::access::{PER_KEY, READ_PER_KEY, Scope};
use crate::problem::ProblemDetails;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

const JSON: &str = "application/json";
const PROBLEM: &str = "application/problem+json";
const BYTES: &str = "application/octet-stream";
const STREAM: &str = "text/event-stream";

/// The schema of a binary body. Without the format, client generators take it for text.
struct Binary;
super::schema!(Binary, |_| { "type": "string", "format": "binary" });

/// The schema generators for both directions. Requests are described in place, and responses as
/// named components.
pub(super) struct Generators {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

impl Generators {
    pub(super) fn new() -> Generators {
        let settings = SchemaSettings::draft2020_12()
            .with(|settings| settings.definitions_path = "/components/schemas".into());
        Generators {
            requests: settings
                .clone()
                .for_deserialize()
                .with(|settings| settings.inline_subschemas = true)
                .into_generator(),
            responses: settings
                .for_serialize()
                .with_transform(narrow)
                .with_transform(close)
                .into_generator(),
        }
    }

    /// Returns the named schemas to which the responses refer.
    pub(super) fn into_components(mut self) -> Map<String, Value> {
        self.responses.take_definitions(true)
    }

    fn request<T: JsonSchema>(&mut self) -> Schema {
        let mut schema = self.requests.subschema_for::<T>();
        narrow(&mut schema);
        schema
    }
}

/// Adds one part to an operation object.
type Step = Box<dyn FnOnce(&mut Value, &mut Generators)>;

/// A builder for an OpenAPI operation. Every operation may also fail with a problem.
pub(crate) struct Operation {
    method: &'static str,
    path: &'static str,
    steps: Vec<Step>,
}

impl Operation {
    pub(crate) fn new(method: &'static str, path: &'static str) -> Operation {
        let operation = Operation { method, path, steps: Vec::new() };
        operation.response::<ProblemDetails>(
            "default".into(),
            PROBLEM,
            "An error, as RFC 9457 problem details.",
        )
    }

    /// Sets the `operationId`, which names the function in a generated client, and therefore must
    /// not change.
    pub(crate) fn id(self, id: &'static str) -> Operation {
        self.step(move |operation, _| operation["operationId"] = id.into())
    }

    /// Declares the [`Scope`] that a token needs. Every operation calls this,
    /// [`scope_per_key`](Self::scope_per_key) or [`public`](Self::public).
    pub(crate) fn scope(self, scope: &'static str) -> Operation {
        scope.parse::<Scope>().unwrap_or_else(|why| panic!("{} {}: {why}", self.method, self.path));
        self.step(move |operation, _| operation["security"] = json!([{ "bearer": [scope] }]))
    }

    /// Declares that the handler checks each key that it writes against the token's prefixes.
    pub(crate) fn scope_per_key(self) -> Operation {
        self.scope(PER_KEY)
    }

    /// Declares that the handler checks each key or prefix that it reads in the same way.
    pub(crate) fn read_scope_per_key(self) -> Operation {
        self.scope(READ_PER_KEY)
    }

    /// Declares that the route carries no cluster data, and needs no token.
    pub(crate) fn public(self) -> Operation {
        self.step(|operation, _| operation["security"] = json!([]))
    }

    pub(crate) fn summary(self, summary: &'static str) -> Operation {
        self.step(move |operation, _| operation["summary"] = summary.into())
    }

    /// Adds a path parameter.
    pub(crate) fn path(self, name: &'static str, description: &'static str) -> Operation {
        self.text_parameter("path", name, description)
    }

    /// Adds an optional request header.
    pub(crate) fn header(self, name: &'static str, description: &'static str) -> Operation {
        self.text_parameter("header", name, description)
    }

    /// Adds a query parameter for each field of `T`. The agent refuses all others.
    pub(crate) fn query<T: JsonSchema>(self) -> Operation {
        self.step(|operation, generators| {
            let fields = generators.request::<T>().remove("properties");
            let Some(Value::Object(fields)) = fields else {
                panic!("{} is not a struct", T::schema_name())
            };
            for (name, mut schema) in fields {
                let description =
                    schema.as_object_mut().and_then(|schema| schema.remove("description"));
                add_parameter(
                    operation,
                    json!({
                        "name": name,
                        "in": "query",
                        "description": description,
                        "schema": schema,
                    }),
                );
            }
        })
    }

    /// Requires a JSON request body.
    pub(crate) fn body<T: JsonSchema>(self) -> Operation {
        self.request::<T>(JSON, true)
    }

    pub(crate) fn optional_body<T: JsonSchema>(self) -> Operation {
        self.request::<T>(JSON, false)
    }

    /// Requires a request body of any bytes.
    pub(crate) fn bytes_body(self) -> Operation {
        self.request::<Binary>(BYTES, true)
    }

    /// Adds a successful JSON response.
    pub(crate) fn json<T: JsonSchema>(self, description: &'static str) -> Operation {
        self.response::<T>("200".into(), JSON, description)
    }

    /// Adds a successful response of any bytes.
    pub(crate) fn bytes(self, description: &'static str) -> Operation {
        self.response::<Binary>("200".into(), BYTES, description)
    }

    /// Adds a successful response that is text of one of these types.
    pub(crate) fn text(self, media_types: &[&'static str], description: &'static str) -> Operation {
        media_types.iter().fold(self, |operation, media_type| {
            operation.response::<String>("200".into(), media_type, description)
        })
    }

    /// Adds a response of server-sent events, whose data is a `T`. OpenAPI 3.1 describes only whole
    /// bodies, so a generated client would parse the stream as one `T` if that were its schema.
    pub(crate) fn stream<T: JsonSchema>(self) -> Operation {
        let description = "An event stream. `x-data-schema` describes the data of each event.";
        self.text(&[STREAM], description).step(|operation, generators| {
            operation["responses"]["200"]["content"][STREAM]["x-data-schema"] =
                generators.responses.subschema_for::<T>().into();
        })
    }

    /// Adds an error response that needs its own description.
    pub(crate) fn problem(self, status: u16, description: &'static str) -> Operation {
        self.response::<ProblemDetails>(status.to_string(), PROBLEM, description)
    }

    pub(crate) fn empty_response(self, status: u16, description: &'static str) -> Operation {
        self.step(move |operation, _| {
            operation["responses"][status.to_string()]["description"] = description.into()
        })
    }

    /// Writes the operation into the document's `paths` object.
    pub(super) fn add_to(self, tag: &str, paths: &mut Value, generators: &mut Generators) {
        let operation = &mut paths[self.path][self.method];
        assert!(operation.is_null(), "{} {} is described twice", self.method, self.path);
        operation["tags"] = json!([tag]);
        for step in self.steps {
            step(operation, generators);
        }
        let remedy = "add `.scope(\"read\")` or another scope to its operation";
        assert!(
            operation["security"].is_array(),
            "{} {} declares no scope: {remedy}",
            self.method,
            self.path
        );
    }

    fn text_parameter(
        self,
        location: &'static str,
        name: &'static str,
        description: &'static str,
    ) -> Operation {
        let required = location == "path";
        let schema = json!({ "type": "string" });
        let parameter = json!({
            "name": name,
            "in": location,
            "required": required,
            "description": description,
            "schema": schema,
        });
        self.step(|operation, _| add_parameter(operation, parameter))
    }

    fn request<T: JsonSchema>(self, media_type: &'static str, required: bool) -> Operation {
        self.step(move |operation, generators| {
            let schema = generators.request::<T>();
            operation["requestBody"] =
                json!({ "required": required, "content": { media_type: { "schema": schema } } });
        })
    }

    fn response<T: JsonSchema>(
        self,
        status: String,
        media_type: &'static str,
        description: &'static str,
    ) -> Operation {
        self.step(move |operation, generators| {
            let response = &mut operation["responses"][status];
            response["description"] = description.into();
            response["content"][media_type]["schema"] =
                generators.responses.subschema_for::<T>().into();
        })
    }

    fn step(mut self, step: impl FnOnce(&mut Value, &mut Generators) + 'static) -> Operation {
        self.steps.push(Box::new(step));
        self
    }
}

fn add_parameter(operation: &mut Value, parameter: Value) {
    match &mut operation["parameters"] {
        Value::Array(parameters) => parameters.push(parameter),
        none => *none = json!([parameter]),
    }
}
