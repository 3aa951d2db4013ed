"""Ordinary calls of the official Python client. The models reject a response that lacks a required field."""
import hashlib, json, re, sys, time
from kubernetes import client, config, dynamic, watch
from kubernetes.stream import portforward, stream

config.load_kube_config()
kinds = json.load(sys.stdin)
core, apps, ns = client.CoreV1Api(), client.AppsV1Api(), "default"
assert client.VersionApi().get_code().minor == "34"
assert client.ApisApi().get_api_versions().groups and core.get_api_resources().resources
assert dynamic.DynamicClient(client.ApiClient()).resources.get(api_version="v1", kind="Pod").get(namespace=ns).items

for row in kinds:
    # Debian's client predates autoscaling/v2.
    if row["api"] == "AutoscalingV2Api" and not hasattr(client, row["api"]):
        continue
    api = getattr(client, row["api"])()
    noun = re.sub("(?<!^)([A-Z])", r"_\1", row["noun"]).lower()
    scope = {"namespace": ns} if noun.startswith("namespaced_") else {}
    print(noun, file=sys.stderr)

    def call(verb, suffix="", **args):
        return getattr(api, f"{verb}_{noun}{suffix}")(**scope, **args)

    sample = row.get("sample")
    name = (call("create", body=sample) if sample else call("list").items[0]).metadata.name
    assert name in [one.metadata.name for one in call("list").items]
    assert call("read", name=name).metadata.name == name
    if hasattr(api, f"read_{noun}_status"):
        assert call("read", "_status", name=name).status is not None
    if not sample:
        continue
    patched = call("patch", name=name, body={"metadata": {"annotations": {"step": "patch"}}})
    patched.metadata.annotations["step"] += ", replace"
    assert call("replace", name=name, body=patched).metadata.annotations["step"] == "patch, replace"
    if hasattr(api, f"read_{noun}_scale"):
        call("patch", "_scale", name=name, body={"spec": {"replicas": 2}})
        assert call("read", "_scale", name=name).spec.replicas == 2
    deleted = call("delete", name=name)
    assert isinstance(deleted, client.V1Status) or deleted.metadata.name == name

events = watch.Watch().stream(core.list_namespaced_pod, ns, label_selector="app=web", timeout_seconds=1)
pod = [event["object"].metadata.name for event in events][0]
assert "started" in core.read_namespaced_pod_log(pod, ns, tail_lines=5)
assert next(watch.Watch().stream(core.read_namespaced_pod_log, name=pod, namespace=ns)) == "started"


def run(script, **args):
    command = ["busybox", "sh", "-c", script]
    return stream(core.connect_get_namespaced_pod_exec, pod, ns, command=command, stdout=True, stderr=True, **args)


failing = run("echo out; exit 3", _preload_content=False)
failing.run_forever()
assert (failing.read_stdout(), failing.returncode) == ("out\n", 3)

# This client can end the input only by closing the connection.
text = f"{sys.version}\n" * 500
upload = run("cat >/tmp/part && mv /tmp/part /tmp/upload", stdin=True, _preload_content=False)
for _ in range(20):
    upload.write_stdin(text)
upload.close()
deadline = time.time() + 30
while hashlib.md5(20 * text.encode()).hexdigest() not in run("md5sum /tmp/upload"):
    assert time.time() < deadline, "the upload is incomplete"
    time.sleep(0.2)

forward = portforward(core.connect_get_namespaced_pod_portforward, pod, ns, ports="8080,8081,8082")
for port in (8080, 8081):
    forward.socket(port).sendall(b"GET / HTTP/1.0\r\n\r\n")
for port in (8080, 8081):
    assert forward.socket(port).makefile().read().endswith("page\n")
assert "cannot connect" in forward.error(8082)
