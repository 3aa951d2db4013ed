/** Nodes advertise their runtimes, and placement follows them. */
import { afterEach, expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { NodePolicy, RefusableRuntime } from "../../src/model/fleet/node-policy.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { RuntimeError, type ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

type Setup = Partial<Pick<SimulatedNode, "runtimes" | "policy">>;

const key = { namespace: "default", name: "web" };
const plain: Setup = { runtimes: ["runc"] };
const docker: Setup = { runtimes: ["runc", "docker"] };
const kvm: Setup = { runtimes: ["kvm", "runc", "vm"] };
const emulated: Setup = { runtimes: ["emulated", "runc", "vm"] };

let world: World;
let requests = 0;
/** The nodes that have Docker's socket, but no daemon behind it. */
const withStaleSocket = new Set<SimulatedNode>();
afterEach(async () => {
  withStaleSocket.clear();
  await world.close();
  expect(world.failures).toEqual([]);
});

/** Reports every container as a restored VM with KVM. */
function asVms(runtime: ContainerRuntime): ContainerRuntime {
  const list: ContainerRuntime["list"] = async () =>
    (await runtime.list()).map((status) => ({ ...status, acceleration: "kvm", fromSnapshot: true }));
  return new Proxy(runtime, { get: (target, name) => (name === "list" ? list : Reflect.get(target, name)) });
}

function withDocker(runtime: ContainerRuntime, node: SimulatedNode): ContainerRuntime {
  const detail = "Docker does not respond";
  const create: ContainerRuntime["create"] = (spec) =>
    spec.runtime === "docker" && withStaleSocket.has(node)
      ? Promise.reject(new RuntimeError(detail, { code: "unavailable", detail }))
      : runtime.create(spec);
  return new Proxy(runtime, {
    get: (target, name) => (name === "create" ? create : Reflect.get(target, name)),
  });
}

async function boot(...setups: readonly Setup[]): Promise<void> {
  world = new World({
    seed: 1,
    nodes: setups.length,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    doubles: { runtime: (runtime, node) => withDocker(asVms(runtime), node) },
  });
  world.nodes.forEach((node, at) => Object.assign(node, setups[at]));
  await world.boot();
  await world.run(5_000);
}

const agent = () => defined(world.node(1).agent, "an agent");

async function apply(runtime: string, fields: Partial<DeploymentSpec> = {}) {
  const spec = { ...key, replicas: 1, template: { ...templateOf("web", 0), runtime }, ...fields };
  const options = { requestId: `r${++requests}`, createOnly: false };
  const result = await world.settle(agent().deployments.declare(spec, options), 10_000);
  await world.run(30_000);
  return result?.ok === true ? "applied" : result?.error.message;
}

async function inspect() {
  const view = await world.settle(agent().deployments.inspect(key), 5_000);
  assert(view?.ok === true, JSON.stringify(view));
  return view.value;
}

async function nodes(): Promise<readonly string[]> {
  return (await inspect()).replicas.flatMap(({ ready, nodeName }) => (ready ? nodeName : [])).toSorted();
}

async function change(node: number, setup: Setup): Promise<void> {
  Object.assign(world.node(node), setup);
  await world.run(60_000);
}

function refusing(...refuseRuntimes: readonly RefusableRuntime[]): NodePolicy {
  return { refuseImages: [], refuseNamespaces: [], refuseAccess: [], refuseRuntimes };
}

test("a runtime that no node has is named, and can be used as soon as it is installed", async () => {
  await boot(plain, plain, plain);
  expect(await apply("vm")).toContain("3 nodes: the runtime vm is not set up (run muster vm prepare");
  Object.assign(world.node(3), emulated);
  await apply("vm");
  expect(await nodes()).toEqual(["n3"]);
  expect(agent().fleet.nodes()[2]).toMatchObject({ runtimes: ["runc", "vm"], acceleration: "emulated" });
});

test("an update moves replicas to the only node of many that has the new runtime", async () => {
  await boot(...Array<Setup>(8).fill(plain), docker);
  await apply("runc", { replicas: 2 });
  await apply("docker", { replicas: 2 });
  expect(await nodes()).toEqual(["n9", "n9"]);
});

test("an update to a missing runtime keeps the old replica, and continues after the installation", async () => {
  await boot(plain, plain, plain);
  await apply("runc");
  await apply("docker");
  const waiting = await inspect();
  expect(waiting.running).toBe(1);
  expect(waiting.unplaced.join()).toContain("the runtime docker is missing (muster doctor");
  await change(2, docker);
  expect((await inspect()).replicas).toMatchObject([{ nodeName: "n2", templateHash: waiting.templateHash }]);
});

test("a blocked update asks the other nodes again when one gains the runtime", async () => {
  await boot(plain, plain, plain);
  await apply("runc", { place: { prefer: ["node=n1"] } });
  await apply("crun");
  await change(2, { runtimes: ["runc", "crun"] });
  const { replicas, templateHash } = await inspect();
  expect(replicas).toMatchObject([{ nodeName: "n2", templateHash }]);
});

test.each(["a new deployment", "an update"])(
  "%s leaves the nodes with a stale daemon socket",
  async (kind) => {
    await boot(docker, docker, docker);
    withStaleSocket.add(world.node(1)).add(world.node(2));
    if (kind === "an update") await apply("runc", { replicas: 3 });
    await apply("docker", { replicas: 3 });
    await world.run(120_000);
    expect((await inspect()).spec.template.runtime).toBe("docker");
    expect(await nodes()).toEqual(["n3", "n3", "n3"]);
  },
);

test("everywhere follows the nodes that gain a runtime, and a lost runtime evicts nothing", async () => {
  await boot(plain, docker, plain);
  await apply("docker", { place: { everywhere: true } });
  expect(await inspect()).toMatchObject({ desired: 1, running: 1 });
  await change(3, docker);
  expect(await nodes()).toEqual(["n2", "n3"]);
  const { replicas } = await inspect();
  await change(2, plain);
  expect(agent().fleet.nodes()[1]?.runtimes).toEqual(["runc"]);
  expect((await inspect()).replicas).toEqual(replicas);
});

test("a VM prefers KVM, and its status shows how it started, also after an agent restart", async () => {
  await boot(emulated, emulated, emulated, kvm);
  await apply("vm");
  world.killAgent(world.node(4));
  await world.startAgent(world.node(4));
  await world.run(10_000);
  expect((await inspect()).replicas).toMatchObject([
    { nodeName: "n4", containers: [{ acceleration: "kvm", fromSnapshot: true }] },
  ]);
});

test("a VM that demands KVM needs a successful trial, and leaves only a node that is known to emulate", async () => {
  await boot(emulated, { runtimes: ["vm"] }, emulated);
  const place = { on: ["kvm"] };
  expect(await apply("vm", { place })).toContain("3 nodes: without kvm");
  await change(2, kvm);
  await apply("vm", { place });
  await change(3, kvm);
  await change(2, plain);
  expect(await nodes()).toEqual(["n2"]);
  await change(2, emulated);
  expect(await nodes()).toEqual(["n3"]);
});

test("a user's label kvm keeps its meaning for containers", async () => {
  await boot(kvm, plain, kvm);
  await world.settle(
    agent().fleet.labelsAndTaints.change("n2", { labels: { kvm: "yes" }, taints: {} }),
    5_000,
  );
  await apply("runc", { replicas: 2, place: { on: ["kvm"] } });
  expect(await nodes()).toEqual(["n2", "n2"]);
});

test("a node neither advertises nor accepts a runtime that its policy refuses", async () => {
  await boot({ ...kvm, policy: refusing("vm") }, { ...emulated, policy: refusing("emulated") });
  expect(await apply("vm")).toContain("does not accept emulated VMs; does not accept the runtime vm");
  expect(agent().fleet.nodes()).toMatchObject([{ runtimes: ["runc"] }, { runtimes: ["runc"] }]);
  await change(2, kvm);
  await apply("vm");
  expect(await nodes()).toEqual(["n2"]);
});

test("an update does not stop a VM with a writable mount while its machine has QEMU's old virtiofsd", async () => {
  await boot(kvm);
  const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false } as const];
  const version = (name: string) => ({
    template: singleContainer({ image: "web", env: { VERSION: name }, mounts }, { runtime: "vm" }),
  });
  const running = () =>
    world
      .node(1)
      .machine.all()
      .flatMap(({ spec, status }) => (status.phase === "running" ? spec.env : []))
      .filter((line) => line.startsWith("VERSION="));
  await apply("vm", version("one"));
  world.node(1).hasOldVirtiofsd = true;
  await apply("vm", version("two"));
  expect(running()).toEqual(["VERSION=one"]);
  expect(JSON.stringify(await world.settle(agent().deployments.inspect(key), 5_000))).toContain(
    "run muster vm prepare",
  );
  world.node(1).hasOldVirtiofsd = false;
  await world.run(60_000);
  expect(running()).toEqual(["VERSION=two"]);
});
