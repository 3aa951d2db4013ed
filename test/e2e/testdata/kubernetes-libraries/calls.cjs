// Ordinary calls of the official JavaScript client.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const fs = require("node:fs");
const { PassThrough } = require("node:stream");
const { text } = require("node:stream/consumers");
const { setTimeout } = require("node:timers/promises");
const k8s = require("@kubernetes/client-node");

const config = new k8s.KubeConfig();
config.loadFromDefault();
const [namespace, pod] = ["default", "web-0"];

async function until(condition) {
  for (const deadline = Date.now() + 30_000; !(await condition()); await setTimeout(200))
    assert.ok(Date.now() < deadline, String(condition));
}

async function checkKind({ api: className, noun, sample }) {
  console.error(noun);
  const api = config.makeApiClient(k8s[className]);
  const call = (verb, args, suffix = "") => api[verb + noun + suffix]({ namespace, ...args });
  const { name } = (sample ? await call("create", { body: sample }) : (await call("list")).items[0]).metadata;
  assert.ok((await call("list")).items.some(({ metadata }) => metadata.name === name));
  assert.equal((await call("read", { name })).metadata.name, name);
  if (api[`read${noun}Status`]) assert.ok((await call("read", { name }, "Status")).status);
  if (!sample) return;
  const body = await call("patch", { name, body: [{ op: "add", path: "/metadata/annotations", value: { step: "patch" } }] });
  body.metadata.annotations.step += ", replace";
  assert.equal((await call("replace", { name, body })).metadata.annotations.step, "patch, replace");
  if (api[`read${noun}Scale`]) {
    const scale = { ...(await call("read", { name }, "Scale")), spec: { replicas: 2 } };
    assert.equal((await call("replace", { name, body: scale }, "Scale")).spec.replicas, 2);
  }
  await call("delete", { name });
}

async function run(script) {
  const out = new PassThrough();
  await new k8s.Exec(config).exec(namespace, pod, "main", ["busybox", "sh", "-c", script], out, null, null, false);
  return text(out);
}

async function main() {
  assert.equal((await config.makeApiClient(k8s.VersionApi).getCode()).minor, "34");
  const core = config.makeApiClient(k8s.CoreV1Api);
  const informer = k8s.makeInformer(config, `/api/v1/namespaces/${namespace}/configmaps`, () => core.listNamespacedConfigMap({ namespace }));
  const seen = new Set();
  for (const verb of ["add", "update", "delete"]) informer.on(verb, () => seen.add(verb));
  await informer.start();
  for (const row of JSON.parse(await text(process.stdin))) await checkKind(row);
  await until(() => seen.size === 3);
  assert.ok((await k8s.KubernetesObjectApi.makeApiClient(config).list("apps/v1", "Deployment", namespace)).items.length > 0);
  assert.equal((await k8s.topNodes(core)).length, 1);

  const log = new PassThrough();
  await new k8s.Log(config).log(namespace, pod, "main", log, { follow: true });
  assert.equal(String(await once(log, "data")), "started\n");

  process.chdir(process.env.HOME);
  fs.mkdirSync("sent");
  fs.writeFileSync("sent/note", "copied");
  await new k8s.Cp(config).cpToPod(namespace, pod, "main", "sent", "/tmp");
  await until(async () => (await run("cat /tmp/note")) === "copied");
  await new k8s.Cp(config).cpFromPod(namespace, pod, "main", "note", "received", "/tmp");
  await until(() => fs.existsSync("received/note") && fs.readFileSync("received/note", "utf8") === "copied");

  for (const port of [8080, 8081]) {
    const [input, output] = [new PassThrough(), new PassThrough()];
    const socket = await new k8s.PortForward(config).portForward(namespace, pod, [port], output, null, input);
    input.write("GET / HTTP/1.0\r\n\r\n");
    await once(socket, "close");
    assert.match(await text(output.end()), /page\n$/);
  }
}

void main().then(() => process.exit(0));
