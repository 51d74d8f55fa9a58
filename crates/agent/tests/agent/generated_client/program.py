"""Uses the agent at the URL in the first argument through the package `generated`."""

import importlib
import inspect
import io
import sys
from pathlib import Path
from typing import TypeVar

from generated import AuthenticatedClient, models
from generated.api.events import list_events, send_event
from generated.api.kv import delete_key, get_key, list_keys, put_key
from generated.api.queries import run_query
from generated.api.services import deregister_instance, list_service_instances, register_instance
from generated.types import File

T = TypeVar("T")


def expect(kind: type[T], response: object) -> T:
    assert isinstance(response, kind), response
    return response


def use_keys(client: AuthenticatedClient) -> None:
    key = "app/a b"
    for value in [b"blue", b'{"key": 1}', bytes(range(256))]:
        expect(models.Written, put_key.sync(key, client=client, body=File(io.BytesIO(value))))
        assert expect(File, get_key.sync(key, client=client)).payload.read() == value
    page = expect(models.Entries, list_keys.sync(client=client, prefix="app/"))
    assert [entry.key for entry in page.keys] == [key]
    expect(models.Written, delete_key.sync(key, client=client))
    assert expect(models.Problem, get_key.sync(key, client=client)).status == 404


def use_events(client: AuthenticatedClient) -> None:
    event = models.SendEventBody(name="deploy", payload="v2\u2028v3")
    expect(models.Event, send_event.sync(client=client, body=event))
    assert "deploy" in str(list_events.sync(client=client))
    stream = run_query.sync(client=client, body=models.RunQueryBody(name="uptime"))
    assert "event: start" in expect(str, stream)


def use_services(client: AuthenticatedClient) -> None:
    def ports() -> list[object]:
        listed = expect(models.Instances, list_service_instances.sync("web", client=client))
        return [instance.port for instance in listed.instances]

    body = models.RegisterInstanceBody(port=8080)
    expect(models.LocalService, register_instance.sync("web", client=client, body=body))
    assert ports() == [8080]
    read_everything(client)
    expect(models.LocalService, deregister_instance.sync("web", client=client))
    assert ports() == []


def read_everything(client: AuthenticatedClient) -> None:
    """Parses the response of every read that needs no argument."""
    paths = [*Path().glob("generated/api/*/get_*.py"), *Path().glob("generated/api/*/list_*.py")]
    assert len(paths) > 30, paths
    for path in paths:
        call = importlib.import_module(".".join(path.with_suffix("").parts)).sync_detailed
        parameters = inspect.signature(call).parameters.values()
        if [one.name for one in parameters if one.default is one.empty] == ["client"]:
            response = call(client=client)
            assert response.parsed is not None and response.status_code != 400, (path, response)


# An agent without tokens needs no `Authorization`.
with AuthenticatedClient(sys.argv[1], token="none", auth_header_name="Unused") as agent:
    use_keys(agent)
    use_events(agent)
    use_services(agent)
