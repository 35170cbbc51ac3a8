"""What scripts rely on, read from a binary and from a cluster that it runs.

Each function returns a set of lines for `interface.txt`. `tests/processes/released/interface.rs` reads the same
lines from later versions.
"""
import json
import re
import subprocess
import urllib.error
import urllib.request
from typing import Any

JSON_TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "number", float: "number"}

# Routes that the OpenAPI document need not name. WebSockets refuse a plain request, but not with 404.
PAGES = ("/health", "/ready", "/metrics", "/ping", "/v1/rooms", "/v1/tables/{}/consume")


def commands(ebla: str, path: tuple[str, ...] = ()) -> set[str]:
    """Commands with their flags, the values of the flags, and their environment variables."""
    name = " ".join(("cli ebla", *path))
    text = subprocess.run([ebla, *path, "--help"], capture_output=True, text=True, check=True).stdout
    found, section, flag = {name}, "", None
    for line in text.splitlines():
        if re.match(r"\S.*:$", line):
            section, flag = line, None
        elif section.lower().endswith("commands:"):
            if (match := re.match(r"  ([a-z][a-z0-9-]*)(  |$)", line)) and match[1] != "help":
                found |= commands(ebla, (*path, match[1]))
        elif match := re.match(r" {2,6}(?:(-\w), )?(--[a-z][a-z0-9-]*)( <|\[=|  |$)", line):
            flag = match[2]
            found |= {f"{name} {spelling}" for spelling in match.group(1, 2) if spelling}
        if flag:
            lists = re.findall(r"\[possible values: ([^\]]*)\]", line)
            values = [value for values in lists for value in values.split(", ")]
            values += re.findall(r"^ {10}- ([a-z0-9=-]+)(?::|$)", line)
            values += [f"${variable}" for variable in re.findall(r"\[env: (\w+)", line)]
            found |= {f"{name} {flag} {value}" for value in values}
    return found


def fields(label: str, value: Any, path: str = "") -> set[str]:
    """The fields of a JSON value, with their types. Null has no type."""
    if value is None:
        return {f"json {label}: {path}"} if path else set()
    found = {f"json {label}: {path or '.'} {JSON_TYPES[type(value)]}"}
    if isinstance(value, dict):
        for key, inner in value.items():
            found |= fields(label, inner, f"{path}.{key}")
    elif isinstance(value, list):
        for inner in value:
            found |= fields(label, inner, f"{path}[]")
    return found


def output(label: str, done: subprocess.CompletedProcess[str]) -> set[str]:
    """The exit code and the fields of a command that has ended."""
    found = {f"exit {label}: {done.returncode}"}
    printed = done.stdout if done.stdout.strip() else done.stderr
    for text in [printed] if printed.startswith("[") else printed.splitlines():
        try:
            found |= fields(label, json.loads(text))
        except ValueError:
            continue
    return found


def get(address: str, token: str, path: str) -> tuple[int, str]:
    """The status and the body of an answer."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(f"http://{address}{path}", headers={"authorization": f"Bearer {token}"})
    try:
        with direct.open(request, timeout=30) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, ""


def routes(address: str, token: str) -> set[str]:
    """Routes with their parameters and the fields of their bodies."""
    document = json.loads(get(address, token, "/v1/openapi.json")[1])

    def follow(value: Any) -> Any:
        while "$ref" in value:
            parts, value = value["$ref"].split("/")[1:], document
            for part in parts:
                value = value[part]
        return value

    found = set()
    for path, item in document["paths"].items():
        for method in item.keys() - {"parameters"}:
            name, operation = f"http {method.upper()} {re.sub(r'[{][^}]*[}]', '{}', path)}", item[method]
            found.add(name)
            for parameter in map(follow, item.get("parameters", []) + operation.get("parameters", [])):
                if parameter["in"] != "path":
                    found.add(f"{name} {parameter['in']} {parameter['name']}")
            for body in follow(operation.get("requestBody", {})).get("content", {}).values():
                schema = follow(body.get("schema", {}))
                properties = follow(schema.get("items", schema)).get("properties", {})
                found |= {f"{name} body {field}" for field in properties}
    for page in PAGES:
        if get(address, token, page.replace("{}/consume", "queue/consume?topic=paid&group=billing"))[0] != 404:
            found.add(f"http GET {page}")
    return found
