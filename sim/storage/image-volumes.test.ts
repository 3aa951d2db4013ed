/** A node keeps the files of an image's `VOLUME` for which the template has no mount. */
import { afterEach, expect, test } from "bun:test";
import { checked } from "../../src/cli/deployments/run/flags-to-spec.ts";
import type { WrittenFields } from "../../src/manifest/tables/field.ts";
import { defined } from "../../src/model/assert.ts";
import { kubernetesKindLabel } from "../../src/model/container/labels.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, bootWorld, closeWorld, world } from "./harness.ts";

afterEach(closeWorld);

const id = deploymentIdOf("default", "db");
const config = { entrypoint: ["/web"], command: [], env: [], workingDirectory: "/", user: "" };
const ownMount = { volume: "own-data", target: "/data", perReplica: "true" };
const elsewhere = { place: { prefer: ["node=n2"] } };
const node = () => world.node(1);
const running = () =>
  node()
    .machine.all()
    .filter(({ status }) => status.phase === "running");
const container = () => defined(running()[0], "a running container");
const reported = async () =>
  (await world.settle(agent().fleet.promises("node", {}), 5_000))?.promises.map(
    ({ unnamedData }) => unnamedData,
  );
const volumes = async () => (await node().volumes.list()).map(({ volume }) => volume).toSorted();

/** Returns the files that the running container has at `/data`. */
function files(): Map<string, string> | undefined {
  const mount = container().spec.mounts?.find(({ target }) => target === "/data");
  return mount?.kind === "bind" ? node().volumes.filesAt(mount.source) : undefined;
}

async function boot(nodes = 1): Promise<void> {
  await bootWorld({ seed: 1, nodes });
  world.registry.publish("db", { ...config, volumes: ["data/", "/var/log/db"] });
}

const specOf = (fields: WrittenFields = {}): DeploymentSpec =>
  checked({ name: "db", image: "db", place: { prefer: ["node=n1"] }, ...fields }, "default");

async function declare(spec: DeploymentSpec): Promise<void> {
  await resultOf(
    agent().deployments.declare(spec, { requestId: `at ${world.clock.now()}`, createOnly: false }),
  );
  await world.run(20_000);
}

async function reboot(): Promise<void> {
  world.powerOff(node());
  await world.startAgent(node());
  await world.run(20_000);
}

const changes = {
  "a container restart": async () => {
    node().machine.signal(container(), 9);
    await world.run(20_000);
  },
  "a power cut": reboot,
  "an update without the mount": () => declare(specOf({ env: { VERSION: "2" }, ...elsewhere })),
  "an update with the mount": () => declare(specOf({ mounts: [ownMount], ...elsewhere })),
  "a stop": async () => {
    await declare(specOf({ replicas: "0" }));
    await declare(specOf(elsewhere));
  },
};

/** Starts a replica as an agent of protocol version 6 does, with its files in the runtime's directory. */
async function startBeforeUpgrade(): Promise<void> {
  await declare(specOf({ image: "web" }));
  const started = container();
  started.imageVolumes = new Map([["/data", "/runtime/data"]]);
  node().volumes.outside.set("/runtime/data", new Map([["row", "kept"]]));
  world.killAgent(node());
  for (const [key, image] of node().images)
    node().images.set(key, { ...image, config: { ...image.config, volumes: ["/data"] } });
  await world.startAgent(node());
  await world.run(5_000);
  expect([container(), await reported()]).toEqual([started, [["/data"]]]);
}

test.each(Object.entries(changes))("the files survive %s", async (_name, change) => {
  await boot(3);
  await declare(specOf());
  expect(await reported()).toEqual([["/data"]]);
  const before = container();
  files()?.set("row", "kept");
  await change();
  expect(container()).not.toBe(before);
  expect([files()?.get("row"), await volumes()]).toEqual(["kept", ["own-data.0"]]);
});

test.each(Object.entries(changes))(
  "the files of a replica from before the upgrade survive %s",
  async (_name, change) => {
    await boot(3);
    await startBeforeUpgrade();
    await change();
    expect([files()?.get("row"), await volumes()]).toEqual(["kept", ["own-data.0"]]);
  },
);

test("the files of a replica from before the upgrade replace a left-over volume, which is kept", async () => {
  await boot();
  await declare(specOf());
  files()?.set("row", "stale");
  await startBeforeUpgrade();
  await declare(specOf());
  expect(files()?.get("row")).toBe("kept");
  expect([...node().volumes.old.values()].map((old) => old.files.get("row"))).toEqual(["stale"]);
});

test("the files of a replica from before the upgrade reach a replicated volume", async () => {
  await boot(3);
  await startBeforeUpgrade();
  await declare(specOf({ mounts: [ownMount], copies: "2", storage: "1Gi", place: {} }));
  const mount = container().spec.mounts?.find(({ target }) => target === "/data");
  const found = mount?.kind === "bind" ? node().disks.volumeAt(`${mount.source}/`) : undefined;
  expect(found?.mount.image.filesOf("own-data.0")?.get("row")).toBe("kept");
});

test("a replica with replicated volumes gets a plain volume at a path without a mount", async () => {
  await boot(3);
  await declare(
    specOf({ mounts: ["other:/other"], copies: "2", storage: "1Gi", place: { prefer: ["node=n1"] } }),
  );
  expect([files(), await volumes()]).toEqual([new Map(), ["own-data.0"]]);
});

test("the volume is in use while its replica runs, and the report ends when the template has the mount", async () => {
  await boot();
  await declare(specOf());
  const listed = await world.settle(agent().volumes.listAll(), 5_000);
  expect(listed?.nodes[0]?.volumes).toMatchObject([{ volume: "own-data.0", isInUse: true }]);
  const removal = agent().volumes.remove(keyOf("db"), "own-data.0", node().id).catch(String);
  expect(await world.settle(removal, 5_000)).toContain("is in use by replica 0");
  await declare(specOf({ mounts: [ownMount] }));
  expect(await reported()).toEqual([undefined]);
});

test("a replica waits if its volume has gone missing", async () => {
  await boot();
  await declare(specOf());
  files()?.set("row", "kept");
  await node().volumes.remove(id, "own-data.0");
  await reboot();
  expect([running(), await volumes()]).toEqual([[], []]);
});

test("each container gets its own volume, except an init container", async () => {
  await boot();
  const spec = specOf();
  const main = defined(spec.template.containers[0], "a container");
  world.registry.publish("setup", { ...config, entrypoint: ["/job"], volumes: ["/setup"] });
  const initContainers = [{ ...main, name: "setup", image: "setup" }];
  const containers = [main, { ...main, name: "side" }];
  await declare({ ...spec, template: { ...spec.template, initContainers, containers } });
  expect([await reported(), await volumes()]).toEqual([[["/data"]], ["own-data.0", "own-side-data.0"]]);
});

test.each<[string, (spec: DeploymentSpec) => DeploymentSpec]>([
  ["a job", () => checked({ name: "db", image: "db", job: {} }, "default")],
  [
    "a Kubernetes pod",
    (spec) => ({ ...spec, template: { ...spec.template, labels: { [kubernetesKindLabel]: "Pod" } } }),
  ],
  ["a replica with a tmpfs at the path", () => specOf({ mounts: ["tmpfs:/data"] })],
])("%s gets no volume", async (_name, change) => {
  await boot();
  await declare(change(specOf()));
  expect([running().length, await reported(), await volumes()]).toEqual([1, [undefined], []]);
});

test("the files leave the replicated volume when a rollback removes both the mount and the copies", async () => {
  await boot(3);
  await declare(specOf());
  files()?.set("row", "kept");
  await declare(specOf({ mounts: [ownMount], copies: "2", storage: "1Gi" }));
  expect(await volumes()).toEqual([]);
  await declare(specOf());
  expect(files()?.get("row")).toBe("kept");
});
