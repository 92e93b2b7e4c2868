"""Check that this tree keeps the interfaces of a release that apidiff cannot see. promises.sh runs it.

usage: interfaces.py programs OLD-SOURCE NEW-SOURCE OLD-BINARY NEW-BINARY
       interfaces.py chart OLD-SOURCE NEW-SOURCE

Each interface is described as a set of lines. This tree may add lines, but must have all those of the release.
"""

import importlib
import inspect
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

# The packages whose JSON the commands print. The console's JSON is only for its own page.
JSON_PACKAGES = re.compile(
    r"cmd/viewline/(?!internal/console/)|manage/|bench/(sweep/)?\w+\.go"
    r"|internal/(admin/|parts/)?(backup|base/buildinfo|operator|trace)/"
    r"|internal/node/(config|provision)/"
)

BACKUP = "backup.schedule=@daily,backup.location=s3://bucket"
RESTORE = "bootstrap=false,restore.location=s3://bucket"
OPTIONAL = """
    image=viewline:other imagePullSecrets[0].name=registry tokenSecret=join nodes=5 bootstrap=false backend=raft
    shards=7 leases=false electionTimeout=1.5s extraArgs={--history=10m,--placement=range} storage.size=3Gi
    storage.className=fast resources.limits.memory=3Gi antiAffinity=false nodeSelector.disk=ssd
    tolerations[0].operator=Exists podAnnotations.team=a priorityClassName=high topologySpreadConstraints[0].maxSkew=2
    topologySpreadConstraints[0].topologyKey=rack topologySpreadConstraints[0].whenUnsatisfiable=DoNotSchedule
    podSecurityContext.runAsUser=1000 securityContext.readOnlyRootFilesystem=false clusterDomain=example.org
    readinessDelaySeconds=9 gateway.replicas=4 gateway.caFingerprint=ab gateway.tlsSecret=https
    gateway.extraArgs={--timeout=5s} gateway.resources.limits.memory=4Gi backup.location=/backups/a backup.claim=disk
    backup.tokenSecret=reader backup.envSecret=s3 backup.serviceAccountName=role backup.podAnnotations.job=b
    backup.keepFull=2 backup.maxAge=3h backup.deadlineSeconds=60 backup.extraArgs={--rate=5}
    backup.resources.limits.memory=5Gi backup.caSecret=authority restore.extraArgs={--at=1}
"""
# Each case has the chart's values before a change, and the change.
CHART_CASES = [
    ("", BACKUP),
    (BACKUP, ",".join(OPTIONAL.split())),
    (BACKUP, "fullnameOverride=other,enabled=true,global.a=b,leases=true,gateway.caSecret=ca,backup.keepFull=0"),
    (f"{RESTORE},backend=vr,shards=1", ",".join([*OPTIONAL.split(), "restore.location=/backups/b"])),
    ("gateway.replicas=1,gateway.tlsSecret=https", "gateway.tlsSecret=,gateway.plaintext=true"),
]
# Whether the gateway serves plaintext with these values, or None if the chart refuses them.
PLAINTEXT_CASES = {
    "": None,
    RESTORE: False,
    "gateway.plaintext=false": None,
    "gateway.plaintext=true": True,
    "gateway.replicas=0": False,
    "gateway.tlsSecret=https": False,
    "gateway.tlsSecret=https,gateway.plaintext=true": False,
}


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def commands(binary, *path):
    """Describe a command and those below it, with their aliases, flags and exit codes."""
    name = " ".join(["viewline", *path])
    description, _, usage = output(binary, *path, "--help").rpartition("Usage:\n")
    yield name
    for code in re.findall(r"^  (\d+) +(\w+)", description.partition("Exit codes:")[2], re.M):
        yield f"{name} exits with {' '.join(code)}"
    for short, flag, argument in re.findall(r"^  (?:(-\w),|   ) (--[\w-]+)( \S)?", usage, re.M):
        yield f"{name} {flag}{' VALUE' if argument else ''}"
        if short:
            yield f"{name} {short} for {flag}"
    if not path:
        for hidden in ("coordinator", "shardserver"):
            yield from commands(binary, hidden)
    for title, body in re.findall(r"^(\S.*):\n((?:  .*\n)+)", usage, re.M):
        if title == "Aliases":
            yield from (f"{name} as {alias}" for alias in body.strip().split(", "))
        elif title != "Examples":
            for child in re.findall(r"^  (?!viewline )(\w[\w-]*) ", body, re.M):
                yield from commands(binary, *path, child)


def leaves(node, path):
    """Describe a part of an OpenAPI document, without its prose and the order of its lists."""
    if isinstance(node, dict):
        for key, child in node.items():
            if path.endswith(" properties") or key not in ("description", "summary", "example", "examples", "info"):
                yield from leaves(child, f"{path} {key}")
    elif isinstance(node, list):
        for child in node:
            is_named = isinstance(child, dict) and "name" in child
            yield from leaves(child, f"{path} {child['name']}" if is_named else path)
    elif re.search(r"Request properties \w+ maxItems$", path):  # a higher limit accepts every earlier request
        yield from (f"{path}: at least {count}" for count in range(1, node + 1))
    else:
        yield f"{path}: {node}"


def routes(source):
    """TestOpenAPIMatchesTheHandlers keeps the document equal to the gateway."""
    return leaves(json.loads((source / "cmd/viewline/internal/gateway/openapi.json").read_text()), "HTTP")


def metrics(source):
    """TestEveryMetricIsDocumentedAndMoves keeps the page equal to what nodes export."""
    page = (source / "docs/reference/METRICS.md").read_text()
    return (f"{kind} {name}" for name, kind in re.findall(r"^\| `(viewline_.*?)` \| (\w+)", page, re.M))


def wire_fields(source):
    """Describe the encoding and number of each Protobuf field."""
    for file in source.glob("proto/**/*.pb.go"):
        for message, body in re.findall(r"^type (\w+) struct \{\n(.*?)^\}", file.read_text(), re.M | re.S):
            yield from (f"{message}: {tag}" for tag in re.findall(r'protobuf:"(.*?name=\w+)', body))


def python_names(source):
    sys.path.insert(0, str(source / "clients/python/src"))
    package = importlib.import_module("viewline")
    sys.path.pop(0)
    for module in [name for name in sys.modules if name.split(".")[0] == "viewline"]:
        del sys.modules[module]  # the other version has the same name
    for name in package.__all__:
        yield from python_members(f"viewline.{name}", getattr(package, name))


def python_members(name, value):
    yield name
    if inspect.isclass(value):
        yield from (f"{name} is a {base.__name__}" for base in value.__mro__ if not base.__name__.startswith("_"))
        for member, child in inspect.getmembers(value):
            if not member.startswith("_") or (member.endswith("__") and inspect.isfunction(child)):
                yield from python_members(f"{name}.{member}", child)
    elif inspect.isfunction(value):
        parameters = inspect.signature(value).parameters.values()
        if name.endswith("__init__") and name != "viewline.Client.__init__":
            return  # programs get the other objects from the client
        for position, p in enumerate(parameters):
            yield f"{name} takes {p.name}" + ("" if p.kind == p.KEYWORD_ONLY else f" at position {position}")
        yield f"{name} requires {[p.name for p in parameters if p.default is p.empty]}"


def json_objects(source):
    """Yield the file and the JSON names of each struct and map literal, and those that a file appends itself."""
    for file in source.glob("**/*.go"):
        path = file.relative_to(source).as_posix()
        if path.endswith("_test.go") or not JSON_PACKAGES.match(path):
            continue
        text = file.read_text()
        for _, body in re.findall(r"^(\t*)\S[^\n]*struct \{\n(.*?)^\1\}", text, re.M | re.S):
            yield path, set(re.findall(r'json:"(\w+)', body))
        for body in re.findall(r"map\[string\]any\{([^}]*)|JSON\(map\[string\]\w+\{([^}]*)", text):
            yield path, set(re.findall(r'"(\w+)":', "".join(body)))
        for name in re.findall(r'\["(\w+)"\] = ', text):
            yield path, {name}
        if "strictjson.Append" in text:
            yield path, set(re.findall(r'"(\w+)\\?":', text))


def lost_json(old, new):
    """Match objects by their fields, so that a Go type may move or get another name."""
    today = [names for _, names in json_objects(new)]
    for path, names in json_objects(old):
        if missing := min((names - other for other in today), key=len):
            yield f"JSON fields {sorted(missing)} of {path}"


def lost(describe, old, new):
    released = set(describe(old))
    if not released:
        sys.exit(f"found no {describe.__name__} in {old}")
    return sorted(released - set(describe(new)))


def withdrawn(source: Path) -> set[str]:
    """Return the Protobuf fields that are reserved, and the metrics whose removal the changelog announces."""
    protos = "".join(file.read_text() for file in source.glob("proto/**/*.proto"))
    reserved = "".join(re.findall(r"^ *reserved .*", protos, re.M))
    changelog = (source / "CHANGELOG.md").read_text()
    return {*re.findall(r'"(\w+)"', reserved), *re.findall(r"The metric `(\w+)` is gone", changelog)}


def lost_commands(old_binary: Path, new_binary: Path, source: Path) -> list[str]:
    """Leave out the flags and commands whose removal the changelog announces, and the flags of those commands."""
    gone = re.findall(r"The (?:command|flag) `(viewline [\w -]+)` is gone", (source / "CHANGELOG.md").read_text())
    prefixes = tuple(f"{name} " for name in gone)
    return [line for line in lost(commands, old_binary, new_binary) if not f"{line} ".startswith(prefixes)]


def check_programs(old, new, old_binary, new_binary):
    yield from lost_commands(old_binary, new_binary, new)
    for describe in (routes, python_names):
        yield from lost(describe, old, new)
    for describe in (metrics, wire_fields):
        yield from (line for line in lost(describe, old, new) if re.split("[ =]", line)[-1] not in withdrawn(new))
    yield from lost_json(old, new)


def render(chart, values):
    """Return the lines of the manifests, each after the kind of its object and the keys above it."""
    lines = set()
    required = "image=viewline,gateway.plaintext=true"
    text = output("helm", "template", "db", chart, "--set", required, "--set", values.strip(","))
    text = re.sub(r"(^| +)# .*|(?<=-restore-)\w+", "", text, flags=re.M)  # comments, and a hash of all values
    for manifest in text.split("---\n")[1:]:
        parents = [(-1, re.search(r"^kind: (\w+)", manifest, re.M)[1])]
        for indent, line in re.findall(r"^( *)(\S.*)", manifest, re.M):
            parents = [parent for parent in parents if parent[0] < len(indent)] + [(len(indent), line)]
            lines.add(" ".join(key for _, key in parents))
    return lines


def effects(chart):
    for number, (base, change) in enumerate(CHART_CASES):
        before = render(chart, base)
        after = render(chart, f"{base},{change}")
        yield from (f"CHART_CASES[{number}] adds {line}" for line in after - before)
        yield from (f"CHART_CASES[{number}] removes {line}" for line in before - after)


def value_names(schema):
    for name, child in schema.get("properties", {}).items():
        yield from [f"{name}.{inner}" for inner in value_names(child)] or [name]


def chart_values(chart):
    return list(value_names(json.loads((Path(chart) / "values.schema.json").read_text())))


def check_plaintext(chart):
    """The gateway may serve plaintext only if a value says so."""
    for values, may_serve in PLAINTEXT_CASES.items():
        command = ["helm", "template", "db", chart, "--set", f"image=viewline,{values}".strip(",")]
        result = subprocess.run(command, capture_output=True, text=True)
        serves = None if "set gateway.tlsSecret" in result.stderr else "- --insecure" in result.stdout
        if serves != may_serve or (serves is not None and result.returncode != 0):
            yield f"the choice of plaintext with the values {values!r}"


def check_restore(chart):
    """Without values for the layout, a restore must use that of its backup."""
    if any(re.search(r"--(backend|shards)=", line) for line in render(chart, RESTORE)):
        yield "the layout of the backup in a restore with default values"


def check_chart(old, new):
    old /= "contrib/helm/viewline"
    new /= "contrib/helm/viewline"
    for name in chart_values(old):
        if not any(re.search(rf"(^|,){name}\b", change) for _, change in CHART_CASES):
            sys.exit(f"add the released value {name} to CHART_CASES")
    yield from lost(effects, old, new)
    yield from check_plaintext(new)
    yield from check_restore(new)
    with tempfile.TemporaryDirectory() as reused:  # helm upgrade --reuse-values ignores the new defaults
        shutil.copytree(new, reused, dirs_exist_ok=True)
        shutil.copy(old / "values.yaml", reused)
        yield from (f"with --reuse-values, {line}" for line in lost(effects, old, reused))
        yield from (f"with --reuse-values, {line}" for line in check_plaintext(reused))


if __name__ == "__main__":
    check = {"programs": check_programs, "chart": check_chart}[sys.argv[1]]
    if losses := list(check(*(Path(argument).resolve() for argument in sys.argv[2:]))):
        sys.exit("\n  ".join(["this tree has lost or changed:", *losses]))
